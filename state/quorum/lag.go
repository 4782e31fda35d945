package quorum

import (
	"context"
	"sync/atomic"
	"time"
)

// A Lag says why a node's view does not advance as it should. The zero value means that it does.
type Lag string

// The kinds of lag. Each has lasted for about ten seconds.
const (
	Stalled  Lag = "stalled"  // it leads, and can't commit its entries
	Behind   Lag = "behind"   // it lacks commands that are committed
	Detached Lag = "detached" // it hears from no leader, so it can't know
)

// lagWatch holds what a node knows of its own lag.
type lagWatch struct {
	notifier  notifier
	current   atomic.Pointer[Lag]
	committed atomic.Uint64 // the index of a server's view, as last heard
}

// Lag returns this node's lag.
func (q *Quorum) Lag() Lag {
	if lag := q.lag.current.Load(); lag != nil {
		return *lag
	}
	return ""
}

// WatchLag is like [Quorum.Watch], and signals each change of Lag.
func (q *Quorum) WatchLag(ctx context.Context) <-chan struct{} { return q.lag.notifier.watch(ctx) }

// A chase measures how long a counter has been short of a value that it should have reached.
type chase struct {
	goal  uint64
	since time.Time
}

// late returns that time. The goal is raised only once it is reached, so a busy node that keeps up is never late.
func (c *chase) late(have, want uint64) time.Duration {
	if have >= min(c.goal, want) {
		c.goal, c.since = want, time.Now()
	}
	return time.Since(c.since)
}

// watchLag updates Lag until the quorum is closed. It needs a timer, because it looks for the absence of events.
func (q *Quorum) watchLag() {
	var view, log chase
	t, led := q.cfg.timing, time.Now()
	for wait := t.rpc; ; {
		select {
		case <-time.After(wait):
		case <-q.ctx.Done():
			return
		}
		var lag Lag
		s, leader := q.raftNode.Load(), q.Leader()
		if leader != "" {
			led = time.Now()
		}
		if s != nil && s.leads() {
			q.lag.committed.Store(0)
			if committed := s.raft.CommitIndex(); log.late(committed, min(committed+1, s.raft.LastIndex())) >= t.stall() {
				lag = Stalled
			}
		} else if log = (chase{}); s != nil && leader != "" {
			q.askIndex(leader)
		}
		if late := view.late(q.View().Index(), q.lag.committed.Load()); time.Since(led) >= t.stall() {
			lag = Detached
		} else if late >= t.stall() {
			lag = Behind
		}
		if q.setLag(lag); lag == "" {
			wait = t.rpc
		} else {
			wait = t.hedge // the node gets no pods meanwhile
		}
	}
}

// askIndex is for a server. Raft doesn't show it the leader's commit index until it has stored the entries.
func (q *Quorum) askIndex(leader string) {
	ctx, cancel := context.WithTimeout(q.ctx, q.cfg.timing.rpc)
	defer cancel()
	if a, err := q.forward(ctx, leader, request{Who: true}); err == nil {
		q.lag.committed.Store(a.Index)
	}
}

func (q *Quorum) setLag(lag Lag) {
	if lag == q.Lag() {
		return
	}
	if lag == "" {
		q.log.Info("this node's view of the mesh is current again")
	} else {
		q.log.Warn("this node's view of the mesh does not advance", "cause", lag)
	}
	q.lag.current.Store(&lag)
	q.lag.notifier.notify()
}
