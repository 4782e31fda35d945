package agent

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"sync"
	"time"

	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/state"
)

// partPatience is how long what has arrived of a standby waits for the rest, if nothing says that it won't come.
const partPatience = time.Hour

// resume finds out how much a node has of the standby that it is owed. One with all of the pod is given up for a new one if nothing of it has
// arrived, and that is due. One with changes never is: they are in no other.
func (x *standbys) resume(ctx context.Context, s state.Pod, r *renewal) (checkpoint.Arrived, error) {
	c := r.lineage.last
	arrived, err := x.peer(r.node).arrived(ctx, x.pods.checkpoints, c.Name)
	switch {
	case err != nil:
		if !passes(err) && ctx.Err() == nil {
			x.endLineage(r)
		}
		return nil, fmt.Errorf("asking %s what has arrived: %w", r.node, err)
	case arrived.Size() > 0:
		x.log.Info("a standby goes on where it was interrupted", "pod", s.Name, "to", r.node, "arrived", arrived.Size(), "bytes", c.Size())
		x.mu.Lock()
		defer x.mu.Unlock()
		r.trouble = fmt.Sprintf("it was interrupted when %s had %d of %d MiB; the rest is on its way", r.node, arrived.Size()>>20, c.Size()>>20)
	case r.lineage.owesAll() && time.Since(c.Taken) > max(s.Standby.Every, standbyPatience):
		x.endLineage(r)
	}
	return arrived, nil
}

// arrived asks what the node has of a standby in a store. One with an older release doesn't know the call, and has nothing.
func (p peer) arrived(ctx context.Context, in *checkpoint.Store, standby string) (arrived checkpoint.Arrived, err error) {
	err = p.patiently(ctx, func() error {
		return p.askBody(ctx, frameArrived, call{Standby: standby}, func(r io.Reader) (err error) {
			arrived, err = in.Compare(standby, r)
			return err
		})
	})
	if _, said := errors.AsType[*saidError](err); said {
		return nil, nil
	}
	return arrived, err
}

// insure bequeaths a lineage at once that owes all of a pod. That may take hours to arrive, and an agent that is killed leaves nothing.
func (x *standbys) insure(s state.Pod, r *renewal) {
	if !r.lineage.owesAll() {
		return
	}
	if err := x.pods.bequeath(s.UID, r.node, r.lineage); err != nil {
		x.log.Warn("another agent would begin the standby of a pod anew", "pod", s.Name, "err", err)
	}
}

// Describe implements [standbyKeeper].
func (x *standbys) Describe(ctx context.Context, from, standby string, w io.Writer) error {
	x.coming.giveUp(from, standby)
	return x.pods.checkpoints.Describe(ctx, standby, from, w)
}

// coming are the standbys that are being received. The stream of one may still wait for a sender that has given it up, or was killed.
type coming struct {
	mu  sync.Mutex
	all map[*inbound]bool
}

type inbound struct {
	from, standby string
	stream        io.Closer
	over          chan struct{}
}

// add notes one until end is called.
func (c *coming) add(from, standby string, stream io.Closer) (end func()) {
	one := &inbound{from, standby, stream, make(chan struct{})}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.all == nil {
		c.all = map[*inbound]bool{}
	}
	c.all[one] = true
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.all, one)
		close(one.over)
	}
}

// giveUp closes the streams of one, and returns when nobody reads them any more.
func (c *coming) giveUp(from, standby string) {
	c.mu.Lock()
	all := maps.Clone(c.all)
	c.mu.Unlock()
	for one := range all {
		if one.from == from && one.standby == standby {
			_ = one.stream.Close() // who reads it fails, and says why
			<-one.over
		}
	}
}
