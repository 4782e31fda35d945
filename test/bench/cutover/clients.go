package cutover

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"runtime"

	"github.com/vishvananda/netns"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/test/lab"
)

// place is where clients stand.
type place struct {
	name   string
	inside func(f func() error) error // calls f on a thread in its network
}

// podPlace is the network of a pod that stands still.
func podPlace(l *lab.Lab, site string, p api.Pod) place {
	return place{name: p.Name, inside: func(f func() error) error {
		path, err := l.Path(site, filepath.Join("/run/netns", "drover-"+p.UID))
		if err != nil {
			return err
		}
		done := make(chan error)
		go func() {
			runtime.LockOSThread() // never unlocked: the thread ends here
			ns, err := netns.GetFromPath(path)
			if err == nil {
				err = errors.Join(netns.Set(ns), ns.Close())
			}
			if err == nil {
				err = f()
			}
			done <- err
		}()
		return <-done
	}}
}

// clients use the pod all the time, over connections that they open once.
type clients struct {
	lines []*line
	flows []*flow
}

// openClients spreads connections and datagrams evenly over the paths.
func openClients(ctx context.Context, paths []path, connections, perSecond int) (*clients, error) {
	c := &clients{}
	for i, p := range paths {
		for range connections/len(paths) + more(i < connections%len(paths)) {
			l, err := openLine(ctx, p)
			if err != nil {
				return c, fmt.Errorf("connecting %s: %w", p.name, err)
			}
			c.lines = append(c.lines, l)
		}
		f, err := openFlow(ctx, p, perSecond/len(paths)+more(i < perSecond%len(paths)))
		if err != nil {
			return c, fmt.Errorf("sending datagrams %s: %w", p.name, err)
		}
		c.flows = append(c.flows, f)
	}
	return c, nil
}

func more(yes bool) int {
	if yes {
		return 1
	}
	return 0
}

// close ends all of them. What broke connections was counted.
func (c *clients) close() error {
	var errs []error
	for _, l := range c.lines {
		errs = append(errs, l.conn.Close())
	}
	for _, f := range c.flows {
		errs = append(errs, f.close())
	}
	return errors.Join(errs...)
}

// begin forgets what was seen.
func (c *clients) begin() {
	for _, l := range c.lines {
		l.forget()
	}
	for _, f := range c.flows {
		f.mark()
	}
}

// totals are counted from the beginning.
type totals struct {
	sent, lost, reordered int64
	resets, retransmits   int64
	overflow, linkDrops   int64
}

// total counts. Datagrams are lost if no answer comes while others do.
func (c *clients) total(ctx context.Context) (t totals, err error) {
	for _, l := range c.lines {
		again, broken := l.health()
		t.retransmits += again
		t.resets += int64(more(broken))
	}
	marks := make([]int, len(c.flows))
	for i, f := range c.flows {
		marks[i] = f.count()
	}
	if err := task.Pause(ctx, settle); err != nil {
		return t, err
	}
	for i, f := range c.flows {
		sent, lost, late := f.until(marks[i])
		t.sent, t.lost, t.reordered = t.sent+sent, t.lost+lost, t.reordered+late
	}
	return t, nil
}
