package standby

import (
	"context"
	"fmt"
	"io"
	"maps"
	"sync"
	"time"

	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/state"
)

// partialTimeout is how long what has arrived of a standby waits for the rest, if nothing says that it won't come.
const partialTimeout = time.Hour

// resume finds out how much a node has of the standby that it is owed. One with all of the pod is given up for a new one if nothing of it has
// arrived, and that is due. One with changes never is: they are in no other.
func (m *Manager) resume(ctx context.Context, s state.Pod, r *renewal) (checkpoint.Arrived, error) {
	c := r.chain.Last
	arrived, err := m.client(r.node).StandbyProgress(ctx, m.Checkpoints, c.Name)
	switch {
	case err != nil:
		if !retryable(err) && ctx.Err() == nil {
			m.endChain(r)
		}
		return nil, fmt.Errorf("asking %s what has arrived: %w", r.node, err)
	case arrived.Size() > 0:
		m.Log.Info("a standby goes on where it was interrupted", "pod", s.Name, "to", r.node, "arrived", arrived.Size(), "bytes", c.Size())
		m.mu.Lock()
		defer m.mu.Unlock()
		r.problem = fmt.Sprintf("it was interrupted when %s had %d of %d MiB; the rest is on its way", r.node, arrived.Size()>>20, c.Size()>>20)
	case r.chain.FirstUndelivered() && time.Since(c.Taken) > max(s.Standby.Every, linkTimeout):
		m.endChain(r)
	}
	return arrived, nil
}

// saveFirst bequeaths a lineage at once that owes all of a pod. That may take hours to arrive, and an agent that is killed leaves nothing.
func (m *Manager) saveFirst(s state.Pod, r *renewal) {
	if !r.chain.FirstUndelivered() {
		return
	}
	if err := m.Checkpointer.SaveChain(s.UID, r.node, r.chain); err != nil {
		m.Log.Warn("another agent would begin the standby of a pod anew", "pod", s.Name, "err", err)
	}
}

// Describe implements [standbyKeeper].
func (m *Manager) Describe(ctx context.Context, from, standby string, w io.Writer) error {
	m.incoming.giveUp(from, standby)
	return m.Checkpoints.Describe(ctx, standby, from, w)
}

// transfers are the standbys that are being received. The stream of one may still wait for a sender that has given it up, or was killed.
type transfers struct {
	mu  sync.Mutex
	all map[*transfer]bool
}

type transfer struct {
	from, standby string
	stream        io.Closer
	over          chan struct{}
}

// add notes one until end is called.
func (c *transfers) add(from, standby string, stream io.Closer) (end func()) {
	one := &transfer{from, standby, stream, make(chan struct{})}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.all == nil {
		c.all = map[*transfer]bool{}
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
func (c *transfers) giveUp(from, standby string) {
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
