package cutover

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"time"

	"github.com/drover-mesh/drover/internal/task"
)

// startRouter starts BIRD on the outside host, in place of one that runs, and waits until it has a session with every node.
// With late, BIRD refuses the route that a target announces ahead of the cut-over.
func (b *bench) startRouter(ctx context.Context, late bool) (err error) {
	if err := b.stopRouter(); err != nil {
		return err
	}
	b.Status("waiting for the BGP sessions")
	pods, err := b.api.ListPods(ctx, false) // every node has one
	if err != nil {
		return err
	}
	if b.router, err = b.lab.StartBIRD(ctx, late); err != nil {
		return err
	}
	for _, p := range pods {
		addr, err := netip.ParseAddr(p.Address)
		if err != nil {
			return err
		}
		err = poll(ctx, func() error {
			routes, err := b.router.Routes(ctx, addr)
			if err == nil && len(routes) == 0 {
				err = fmt.Errorf("BIRD has no route to pod %s", p.Name)
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (b *bench) stopRouter() error {
	router := b.router
	if b.router = nil; router == nil {
		return nil
	}
	return router.Close()
}

// detour waits until the outside host's datagrams reach the pod directly, and returns how long after the release that began.
func (b *bench) detour(ctx context.Context, released time.Time) (d time.Duration, err error) {
	err = poll(ctx, func() (err error) {
		d, err = firstDirect(b.clients.flows[0].window(), released.UnixNano(), b.Conditions.Delay)
		return err
	})
	return d, err
}

// firstDirect returns when, after the release, the first datagram was sent that was too fast to have crossed two links. A busy
// machine can only make this later.
func firstDirect(window []datagram, released int64, link time.Duration) (time.Duration, error) {
	for _, d := range window {
		if d.sent >= released && time.Duration(d.served-d.sent) < 2*link {
			return time.Duration(d.sent - released), nil
		}
	}
	return 0, errors.New("the outside host's datagrams still take a detour")
}

// poll retries for up to a minute.
func poll(ctx context.Context, try func() error) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	return task.Poll(ctx, 100*time.Millisecond, func(context.Context) error { return try() })
}
