package quorum

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/drover-mesh/drover/state"
)

// heldLease is this node's lease.
type heldLease struct {
	notifier notifier // signals that the fields below may have changed

	mu      sync.Mutex
	lease   state.Lease
	problem error // from the last renewal attempt
}

// Lease returns the last lease that this node was granted, or the zero Lease. Check it with its Valid method, using Config.Clock
// and the View's Index.
func (q *Quorum) Lease() state.Lease {
	q.heldLease.mu.Lock()
	defer q.heldLease.mu.Unlock()
	return q.heldLease.lease
}

// LeaseProblem returns why the last renewal failed, or nil.
func (q *Quorum) LeaseProblem() error {
	q.heldLease.mu.Lock()
	defer q.heldLease.mu.Unlock()
	return q.heldLease.problem
}

// WatchLease is like [Quorum.Watch], and signals after each renewal. It doesn't signal when a lease expires, or when the View
// reaches the lease's index. Watch covers the latter.
func (q *Quorum) WatchLease(ctx context.Context) <-chan struct{} {
	return q.heldLease.notifier.watch(ctx)
}

// keepaliveFor is how long after its start a node without any state keeps the leader from declaring it lost.
const keepaliveFor = 30 * time.Second

// runLease renews the lease whenever the committed state says that this node needs one, until the quorum is closed.
func (q *Quorum) runLease() {
	changed, began := q.Watch(q.ctx), time.Now()
	for {
		holds, wait := q.needsLease(), time.Duration(-1)
		switch {
		case holds:
			wait = q.renew()
		case q.View().Index() == 0 && time.Since(began) < keepaliveFor:
			// Not at once: an agent in a crash loop must eventually lose its pods to other nodes.
			if wait = state.RenewEvery(q.cfg.lease()) - time.Since(began); wait <= 0 {
				wait = q.sendKeepalive()
			}
		}
		if !q.idle(changed, holds, wait) {
			return
		}
	}
}

// needsLease reports whether this node must hold a lease, according to its View.
func (q *Quorum) needsLease() bool { return slices.Contains(q.View().LeaseHolders(), q.cfg.Node) }

// idle waits until wait has passed (never, if it is negative), or until this node starts to need a lease. It returns false when
// the quorum is closed.
func (q *Quorum) idle(changed <-chan struct{}, holds bool, wait time.Duration) bool {
	var due <-chan time.Time
	if wait >= 0 {
		timer := time.NewTimer(wait)
		defer timer.Stop()
		due = timer.C
	}
	for {
		select {
		case <-due:
			return true
		case <-changed:
			if !holds && q.needsLease() {
				return true
			}
		case <-q.ctx.Done():
			return false
		}
	}
}

// sendKeepalive tells the leader that this node is alive, and returns when to do so again. The answer is not used as a lease,
// because this node can't yet tell whether its pods are still its own. Nothing runs on the strength of it, but fenced pods are
// not failed over while the state is still arriving. The leader treats it as a renewal, which only makes it wait longer.
func (q *Quorum) sendKeepalive() (wait time.Duration) {
	every := state.RenewEvery(q.cfg.lease())
	if _, err := q.attempt(q.ctx, request{Renew: &renewal{Node: q.cfg.Node}}, every); err != nil {
		return every / 16
	}
	return every
}

// renew makes one renewal attempt, and returns when to make the next. The lease counts from before the request was sent, however
// long the request took.
func (q *Quorum) renew() (wait time.Duration) {
	usual := cmp.Or(q.Lease().Duration, q.cfg.lease())
	started := time.Now()
	boot, wall := q.cfg.Clock()
	a, err := q.attempt(q.ctx, request{Renew: &renewal{q.cfg.Node, positionOf(q.View())}}, state.RenewEvery(usual))
	if err == nil && (a.Grant == nil || state.CheckLease(a.Grant.Duration) != nil) {
		err = fmt.Errorf("the leader sent an invalid lease: %+v", a.Grant)
	}
	if err != nil {
		q.setLease(nil, err)
		return state.RenewEvery(usual) / 16
	}
	q.setLease(&state.Lease{Term: a.Grant.Term, Index: a.Grant.Index, Duration: a.Grant.Duration, Boot: boot, Wall: wall}, nil)
	return max(0, state.RenewEvery(a.Grant.Duration)-time.Since(started))
}

// setLease records the result of a renewal. It logs when renewals start to fail, and when they recover.
func (q *Quorum) setLease(l *state.Lease, problem error) {
	t := &q.heldLease
	t.mu.Lock()
	before := t.problem
	if t.problem = problem; l != nil {
		t.lease = *l
	}
	t.mu.Unlock()
	t.notifier.notify()
	switch {
	case q.ctx.Err() != nil:
	case problem != nil && before == nil:
		q.log.Warn("the lease of this node was not renewed", "error", problem)
	case problem == nil && before != nil:
		q.log.Info("the lease of this node is renewed again")
	}
}

// dropLease discards the lease, because a recovery has discarded the history that it belongs to.
func (q *Quorum) dropLease() {
	q.setLease(&state.Lease{}, errors.New("the mesh was recovered from an older state than this node had"))
}
