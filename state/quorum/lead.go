package quorum

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/drover-mesh/drover/state"
)

// leadFor is the minimum time that a server leads before it hands over on request, so that a series of moves can't make
// leadership flap.
const leadFor = 5 * time.Second

// Lead asks the leader to hand leadership to this server, if that is harmless. This server's proposals then take one round trip
// instead of two. The target of a move calls it well before the freeze. An error only says why the request was declined.
func (q *Quorum) Lead(ctx context.Context) error {
	s := q.raftNode.Load()
	if s == nil {
		return errors.New("requesting leadership: this node is not a server")
	}
	if s.leads() {
		return nil
	}
	leader := s.leader()
	if leader == "" {
		return errors.New("requesting leadership: no leader is known")
	}
	if _, err := q.forward(ctx, leader, request{Lead: q.cfg.Node}); err != nil {
		return fmt.Errorf("requesting leadership: %w", err)
	}
	return nil
}

// yield transfers leadership to a server that asked for it. Nothing can be committed for a few round trips, and the new leader
// restarts the wait before it declares a node lost.
func (s *raftNode) yield(ctx context.Context, node string) error {
	v := s.machine.view()
	if s.members().suffrage(node) != voter {
		return fmt.Errorf("%w: %s has no vote", ErrNotProposed, node)
	}
	if open := len(v.OpenMigrations()); open > 1 {
		return fmt.Errorf("%w: %d moves are under way, and all but one would wait", ErrNotProposed, open)
	}
	if !s.leaseManager.mayYield(v) {
		return fmt.Errorf("%w: %s has led for less than %s, or a node hasn't renewed its lease", ErrNotProposed, s.node, leadFor)
	}
	if err := s.await(ctx, s.raft.LeadershipTransferToServer(raft.ServerID(node), raft.ServerAddress(node))); err != nil {
		return fmt.Errorf("handing leadership to %s: %w", node, err)
	}
	s.log.Info("leadership was handed over", "to", node, "cause", "a pod moves there")
	return nil
}

// mayYield reports whether this server has led long enough, and no lease holder is overdue. A new leader would delay its
// failover.
func (r *leaseManager) mayYield(v state.View) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	return r.term != 0 && now.Sub(r.since) >= leadFor && r.grants.Fresh(v.LeaseHolders(), now)
}
