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

// partialTimeout is how long a partly received standby is kept, unless it becomes obsolete first.
const partialTimeout = time.Hour

// resume asks the standby node how much of the pending standby it has. A full standby is dropped for a new one if none of it
// has arrived and the next is due. An incremental one is kept, because no other checkpoint holds its changes.
func (m *Manager) resume(ctx context.Context, pod state.Pod, r *renewal) (checkpoint.Arrived, error) {
	c := r.chain.Last
	arrived, err := m.client(r.node).StandbyProgress(ctx, m.Checkpoints, c.Name)
	switch {
	case err != nil:
		if !retryable(err) && ctx.Err() == nil {
			m.endChain(r)
		}
		return nil, fmt.Errorf("asking %s what has arrived: %w", r.node, err)
	case arrived.Size() > 0:
		m.Log.Info("resuming an interrupted standby transfer", "pod", pod.Name, "to", r.node, "arrived", arrived.Size(), "bytes", c.Size())
		m.mu.Lock()
		defer m.mu.Unlock()
		r.problem = fmt.Sprintf("the transfer was interrupted when %s had %d of %d MiB; sending the rest", r.node, arrived.Size()>>20, c.Size()>>20)
	case r.chain.FirstUndelivered() && time.Since(c.Taken) > max(pod.Standby.Every, linkTimeout):
		m.endChain(r)
	}
	return arrived, nil
}

// saveFirst saves a chain at once if its first, full standby is pending. That transfer may take hours, and an agent that is
// killed saves nothing at exit.
func (m *Manager) saveFirst(pod state.Pod, r *renewal) {
	if !r.chain.FirstUndelivered() {
		return
	}
	if err := m.Checkpointer.SaveChain(pod.UID, r.node, r.chain); err != nil {
		m.Log.Warn("could not save the checkpoint chain; a restarted agent would resend the whole standby", "pod", pod.Name, "err", err)
	}
}

// Describe writes which parts of a standby have arrived. It first aborts any earlier transfer of that standby.
func (m *Manager) Describe(ctx context.Context, from, standby string, w io.Writer) error {
	m.incoming.abort(from, standby)
	return m.Checkpoints.Describe(ctx, standby, from, w)
}

// transfers tracks the standbys that are being received. A stream may still be waiting for a sender that gave up or was killed.
type transfers struct {
	mu  sync.Mutex
	all map[*transfer]bool
}

type transfer struct {
	from, standby string
	stream        io.Closer
	done          chan struct{}
}

// add tracks a transfer until end is called.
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
		close(one.done)
	}
}

// abort closes the streams of a standby, and waits until their readers have stopped.
func (c *transfers) abort(from, standby string) {
	c.mu.Lock()
	all := maps.Clone(c.all)
	c.mu.Unlock()
	for one := range all {
		if one.from == from && one.standby == standby {
			_ = one.stream.Close() // its reader fails and reports the error
			<-one.done
		}
	}
}
