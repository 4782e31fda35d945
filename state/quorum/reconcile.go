package quorum

import (
	"context"
	"time"

	"github.com/hashicorp/raft"
)

// reconcile makes the Raft configuration match the committed state, one step at a time, while this server leads.
func (s *raftNode) reconcile() {
	defer s.watchHeartbeats()()
	changed := s.machine.viewCache.watch(s.ctx)
	tick := time.NewTicker(s.timing.heartbeat)
	defer tick.Stop()
	var leads time.Time // since when
	for {
		select {
		case <-changed:
		case <-s.memberTracker.changed:
		case <-tick.C:
		case <-s.ctx.Done():
			return
		}
		switch s.keepLog(); {
		case !s.leads():
			leads = time.Time{}
			s.held.Store(nil)
			continue
		case leads.IsZero():
			s.memberTracker.lead()
			if s.barrier(s.ctx) != nil { // otherwise the state may predate this term
				continue
			}
			leads = time.Now()
		}
		for s.ctx.Err() == nil {
			a := s.memberTracker.membershipPlan(s.node, s.machine.view(), s.members(), thresholds{s.timing.intent(), s.timing.settle(), s.deadAfter})
			if time.Since(leads) < s.timing.settle() { // remove nobody until it is known which servers respond
				a.out, a.dead = nil, nil
			}
			next, held := a.next()
			if before := s.held.Swap(&held); held != "" && (before == nil || *before != held) {
				s.log.Warn("cannot remove a server", "cause", held)
			}
			if next.do == "" || !s.execute(next) {
				break
			}
		}
	}
}

// execute performs a step and reports whether it succeeded.
func (s *raftNode) execute(n step) bool {
	id, address := raft.ServerID(n.node), raft.ServerAddress(n.node)
	var future raft.Future
	switch n.do {
	case add:
		future = s.raft.AddNonvoter(id, address, 0, s.timing.rpc)
	case promote:
		future = s.raft.AddVoter(id, address, 0, s.timing.rpc)
	case remove:
		future = s.raft.RemoveServer(id, 0, s.timing.rpc)
	case yield:
		future = s.raft.LeadershipTransfer()
	}
	if err := s.await(s.ctx, future); err != nil {
		s.log.Warn("could not change the Raft configuration", "change", n.do, "server", n.node, "cause", n.why, "error", err)
		return false
	}
	s.log.Info("changed the Raft configuration", "change", n.do, "server", n.node, "cause", n.why)
	return n.do != yield
}

// watchHeartbeats tracks which servers respond to this leader.
func (s *raftNode) watchHeartbeats() (stop func()) {
	beats := make(chan raft.Observation, 64)
	observer := raft.NewObserver(beats, false, func(o *raft.Observation) bool {
		switch o.Data.(type) {
		case raft.FailedHeartbeatObservation, raft.ResumedHeartbeatObservation:
			return true
		}
		return false
	})
	s.raft.RegisterObserver(observer)
	s.tasks.spawn(func() {
		for {
			select {
			case o := <-beats:
				switch b := o.Data.(type) {
				case raft.FailedHeartbeatObservation:
					s.memberTracker.answers(string(b.PeerID), false)
				case raft.ResumedHeartbeatObservation:
					s.memberTracker.answers(string(b.PeerID), true)
				}
			case <-s.ctx.Done():
				return
			}
		}
	})
	return func() { s.raft.DeregisterObserver(observer) }
}

// join records a server's request for a vote, and returns its membership.
func (s *raftNode) join(ctx context.Context, j joining) (answer, error) {
	a, err := s.member(ctx, j.Node)
	switch {
	case err != nil:
	case j.Blank:
		if a.Member != "" {
			s.memberTracker.observe(j.Node, restart)
		}
	case j.Term == s.raft.CurrentTerm() && j.Applied+trailing >= s.raft.CommitIndex():
		s.memberTracker.observe(j.Node, vote)
	default:
		s.memberTracker.observe(j.Node, enter)
	}
	return a, err
}

// leave records a former server's request to be removed, and returns its membership.
func (s *raftNode) leave(ctx context.Context, node string) (answer, error) {
	a, err := s.member(ctx, node)
	if err == nil && a.Member != "" {
		s.memberTracker.observe(node, leave)
	}
	return a, err
}

// member returns a server's committed membership, no older than the call.
func (s *raftNode) member(ctx context.Context, node string) (answer, error) {
	m := s.members()
	if err := s.barrier(ctx); err != nil {
		return answer{}, err
	}
	n, _ := s.machine.view().Node(node)
	return answer{Member: m.suffrage(node), Server: n.Server, Era: s.generation}, nil
}
