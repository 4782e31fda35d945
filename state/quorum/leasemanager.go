package quorum

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/drover-mesh/drover/state"
)

// A leaseManager runs while its server leads. It commits the leader term, grants leases, and declares nodes lost that have not
// renewed theirs. See state.Grants.
type leaseManager struct {
	*raftNode
	leaderCheck *leaderCheck
	lease       time.Duration

	failing sync.Mutex // one failover at a time
	mu      sync.Mutex
	grants  state.Grants
	term    uint64 // the Raft term in which this server leads and has committed a state.Reign, or 0
	since   time.Time
}

// renewal is a node's request for a lease.
type renewal struct {
	Node string `json:"node"`
	// At is the position of the node's View.
	At position `json:"at"`
}

// grant is the leader's answer to a renewal.
type grant struct {
	Term     uint64        `json:"term"`
	Index    uint64        `json:"index"`
	Duration time.Duration `json:"duration"`
}

// run commits a new leader term whenever this server becomes the leader.
func (r *leaseManager) run() {
	changed := r.machine.viewCache.watch(r.ctx)
	tick := time.NewTicker(r.timing.heartbeat)
	defer tick.Stop()
	for {
		select {
		case <-changed:
		case <-tick.C:
		case <-r.ctx.Done():
			return
		}
		switch term, leads := r.raft.CurrentTerm(), r.leads(); {
		case !leads:
			r.end()
		case !r.inTerm(term):
			r.end()
			if err := r.begin(term); err != nil && r.ctx.Err() == nil {
				r.log.Warn("could not commit the leader term", "error", err)
			}
		default:
			r.settle()
		}
	}
}

func (r *leaseManager) inTerm(term uint64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.term == term
}

func (r *leaseManager) end() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.term = 0
	r.grants.End()
}

// begin commits this server's leader term. term is the Raft term in which it leads.
func (r *leaseManager) begin(term uint64) error {
	elected := time.Now() // an upper bound
	// Committing also applies all earlier entries. If they held a higher term, this is refused and run retries with the next.
	reign := state.Reign{Server: r.node, Term: max(term, r.machine.view().Reign().Term+1), Lease: r.lease}
	if err := r.commit(reign); err != nil {
		return err
	}
	if time.Since(elected) > r.timing.rpc { // no node could renew while large entries held that up
		elected = time.Now()
	}
	longest := r.machine.view().LongestLease()
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.raft.CurrentTerm() != term || !r.leads() {
		return raft.ErrLeadershipLost
	}
	r.term, r.since = term, elected
	r.grants.Begin(reign, longest, elected)
	return nil
}

// settle records that the longer leases of earlier leaders have expired.
func (r *leaseManager) settle() {
	r.mu.Lock()
	settled, term := r.grants.Settled(time.Now()), r.grants.Term()
	r.mu.Unlock()
	v := r.machine.view()
	if !settled || v.Reign().Term != term || v.LongestLease() <= r.lease {
		return
	}
	if err := r.commit(state.Reign{Server: r.node, Term: term, Lease: r.lease, Settled: true}); err != nil && r.ctx.Err() == nil {
		r.log.Warn("could not record that the leases of earlier leaders have expired", "error", err)
	}
}

// commit commits and applies one of the leader's own commands. It is never forwarded to another leader.
func (r *leaseManager) commit(c state.Command) error {
	result, err := r.apply(c)
	switch {
	case err != nil:
		return fmt.Errorf("committing %s: %w", c.Kind(), err)
	case !result.OK:
		return fmt.Errorf("committing %s: %s", c.Kind(), result.Reason)
	}
	return nil
}

// apply is like commit, but returns a refusal as a result. It waits until the outcome is known or the server stops.
func (r *leaseManager) apply(c state.Command) (state.Result, error) {
	data, err := state.Encode(newID(), c)
	if err != nil {
		return state.Result{}, notProposed(err)
	}
	done, err := r.propose(r.ctx, data)
	return done.result, err
}

// grant grants a lease to a node. It first confirms that this server still led after the request arrived. A later leader waits a
// full lease from its election, which then covers this lease too.
//
// A node whose View has a different history gets no lease. After a recovery that lost entries, its pods may belong to another
// node, and indexes can't be compared.
func (r *leaseManager) grant(ctx context.Context, q renewal) (*grant, error) {
	node, received := q.Node, time.Now()
	term, err := r.leaderCheck.confirm(ctx)
	if err != nil {
		return nil, err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	v := r.machine.view()
	_, known := v.Node(node)
	_, historyErr := r.machine.after(q.At)
	switch e, _ := v.Enrolment(node); {
	case r.term != term || r.raft.CurrentTerm() != term:
		return nil, fmt.Errorf("%w: %s has not committed its leader term yet", ErrNotProposed, r.node)
	case q.At.Index > v.Index() || errors.Is(historyErr, errDiverged):
		return nil, fmt.Errorf("%w: the state of node %s has diverged from that of %s", ErrNotProposed, node, r.node)
	case !known || e.Removed:
		return nil, fmt.Errorf("%w: node %s is not in the mesh", ErrNotProposed, node)
	case !r.grants.Renew(node, r.grants.Term(), received):
		return nil, fmt.Errorf("%w: %s has declared node %s lost, and is failing over its pods", ErrNotProposed, r.node, node)
	}
	return &grant{Term: r.grants.Term(), Index: r.machine.leaseIndex(node, q.At), Duration: r.lease}, nil
}

// lost returns the nodes that may be declared lost.
func (r *leaseManager) lost() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.grants.Late(r.machine.view().LeaseHolders(), time.Now())
}
