package nat

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/drover-mesh/drover/internal/endpoint"
	"github.com/drover-mesh/drover/internal/task"
)

const (
	// resolveEvery is how soon a changed DNS record or route is noticed.
	resolveEvery   = 30 * time.Second
	resolveTimeout = 10 * time.Second
)

// names resolves endpoints in the background, so that a silent name server delays no route. It keeps the last answers meanwhile.
type names struct {
	wanted task.Signal

	mu    sync.Mutex
	known map[string]resolved // by the endpoints of one node
}

type resolved struct {
	addrs []netip.Addr
	asked time.Time
}

// lookup never blocks. IP addresses need no name server, so they are there at once.
func (n *names) lookup(hosts []string) []netip.Addr {
	if len(hosts) == 0 {
		return nil
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	key := strings.Join(hosts, " ")
	r, ok := n.known[key]
	if !ok {
		literals := slices.DeleteFunc(slices.Clone(hosts), func(h string) bool { _, err := netip.ParseAddr(h); return err != nil })
		r.addrs, _ = endpoint.Resolve(context.Background(), literals...) // it can't fail for those
		n.wanted.Notify()
	}
	r.asked = time.Now()
	n.known[key] = r
	return slices.Clone(r.addrs)
}

// run calls changed whenever an answer differs, until ctx ends.
func (n *names) run(ctx context.Context, failed task.Logger, changed func()) {
	task.Loop{Wake: task.On(n.wanted.Watch(ctx)), Every: resolveEvery, Failed: failed}.Run(ctx, func(ctx context.Context) error {
		answers := task.TellAll(ctx, n.inUse(), task.Bounds{Timeout: resolveTimeout}, func(ctx context.Context, key string) error {
			addrs, err := endpoint.Resolve(ctx, strings.Fields(key)...)
			n.mu.Lock()
			defer n.mu.Unlock()
			if r := n.known[key]; err == nil && !slices.Equal(addrs, r.addrs) {
				n.known[key] = resolved{addrs, r.asked}
				changed()
			}
			return err
		})
		if silent := answers.Silent(); len(silent) > 0 {
			return errors.New("no address for " + strings.Join(silent, ", "))
		}
		return nil
	})
}

func (n *names) inUse() (keys []string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for key, r := range n.known {
		if time.Since(r.asked) > 10*resolveEvery {
			delete(n.known, key)
		} else {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return keys
}
