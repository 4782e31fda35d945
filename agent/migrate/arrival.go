package migrate

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/drover-mesh/drover/agent/migrate/decide"
	"github.com/drover-mesh/drover/state"
)

// Arrivals serves the incoming moves of this node. A checkpoint is code that will run as root, so Arrivals accepts one
// only from the node that the committed state names as the source of a move to this node.
type Arrivals struct {
	Config
	dest Destination

	mu   sync.Mutex
	open map[string]*arrival // by move ID
	// An incoming move outlives the request that started it. work ends a grace period after lifetime.
	lifetime, work context.Context //nolint:containedctx // see above
	stop           context.CancelFunc
	jobs           sync.WaitGroup
}

// arrival is one incoming move. Its decide.Target makes all decisions.
type arrival struct {
	Config
	dest      Destination
	plan      Plan
	lifetime  context.Context //nolint:containedctx // the agent's; work ends a grace period later
	work      context.Context //nolint:containedctx // see above
	driver    *driver
	target    *decide.Target
	leave     func() // removes it from the open moves
	accompany func() // is called when it has taken the pod

	mu            lock // shared while receiving, exclusive while a step runs
	restore       Restore
	inbound       inbound
	over          context.Context //nolint:containedctx // ends when no more data is needed
	stopReceiving context.CancelFunc
	ended         chan struct{} // closed when the move has no work left
	earlier       bool          // an earlier agent started it
	prepared      chan struct{} // gets a signal when Readied is answered
	hasTaken      atomic.Bool   // Restore is recorded
	readied       atomic.Bool   // the source was told that it may freeze the pod

	stateMu   sync.Mutex
	accepting bool            // data from the source is accepted
	taken     bool            // the source has requested the take-over
	waiters   []chan error    // requests that wait for Prepare to end
	report    func(Milestone) // reports to the source; does nothing until the source listens
	why       string          // the last reported reason why the pod does not run here
}

func (a *Arrivals) newArrival(p Plan, t *decide.Target) *arrival {
	x := &arrival{
		Config: a.Config, dest: a.dest, plan: p, lifetime: a.lifetime, work: a.work, target: t,
		mu: newLock(), inbound: newInbound(), ended: make(chan struct{}), report: func(Milestone) {},
		prepared: make(chan struct{}, 1), accompany: func() { a.accompany(p.Group) },
	}
	x.over, x.stopReceiving = context.WithCancel(a.lifetime)
	x.driver = newDriver(a.Config, p, AsTarget, t, x)
	if a.ObserveArrival != nil {
		x.driver.recorder = a.ObserveArrival(p)
	}
	x.leave = func() {
		a.mu.Lock()
		delete(a.open, p.ID)
		a.mu.Unlock()
	}
	return x
}

// NewArrivals prepares this node to receive pods. Call Close before the node's Ledger shuts down.
func NewArrivals(lifetime context.Context, c Config, d Destination) *Arrivals {
	a := &Arrivals{Config: c, dest: d, open: map[string]*arrival{}, lifetime: lifetime}
	a.work, a.stop = outlive(lifetime)
	return a
}

// Close waits for the work in progress. The lifetime context must have ended.
func (a *Arrivals) Close() {
	a.jobs.Wait()
	a.stop()
}

// Held reports whether an incoming move of the pod is open. If so, nothing else may touch the local copy, which may
// already be running.
func (a *Arrivals) Held(podUID string) bool { return a.Of(podUID) != "" }

// Of returns the ID of the pod's open incoming move, or "".
func (a *Arrivals) Of(podUID string) string {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, x := range a.open {
		if x.plan.Pod.UID == podUID {
			return x.plan.ID
		}
	}
	return ""
}

// Preflight compares what the pod needs with what this node has. It changes nothing. peer is the requesting node.
func (a *Arrivals) Preflight(ctx context.Context, peer string, p Plan, f Facts) (Offer, error) {
	p, err := a.awaitCommitted(ctx, p, func(v state.View) (Plan, bool, error) {
		pod, ok := v.Pod(p.Pod.Name)
		switch {
		case p.Target != a.Node:
			return p, false, fmt.Errorf("the move goes to %s, and this is %s", p.Target, a.Node)
		case p.awaitsAdoption() && p.Source == peer:
			pod = p.Pod
		case !ok || pod.UID != p.Pod.UID || pod.Epoch < p.Pod.Epoch:
			return p, false, nil
		case p.Source != peer || pod.Node != peer || pod.Epoch != p.Pod.Epoch:
			return p, false, fmt.Errorf("the mesh has pod %s at %s in epoch %d", pod.Name, pod.Node, pod.Epoch)
		}
		move, err := verifiedMove(v, p, pod)
		p.Pod, p.Kubernetes = pod, move
		return p, true, err
	})
	if err == nil && p.After != "" {
		err = a.awaitEarlier(ctx, p)
	}
	if err != nil {
		return Offer{}, err
	}
	a.reach(ctx, p, AsTarget, "preflight")
	offer, err := a.dest.Check(ctx, p, f)
	if err == nil && p.DryRun {
		offer.Commit = a.timeCommit(ctx)
	}
	return offer, err
}

// Prepare starts an incoming move. peer is the requesting node.
func (a *Arrivals) Prepare(ctx context.Context, peer string, p Plan) error {
	p, err := a.authorise(ctx, peer, p)
	if err != nil {
		return err
	}
	x, err := a.begin(ctx, p)
	if err != nil {
		return err
	}
	return x.prepare(ctx)
}

// begin finds or creates the arrival of a move, once any earlier move of the same pod is cleaned up.
func (a *Arrivals) begin(ctx context.Context, p Plan) (*arrival, error) {
	for {
		if err := a.awaitEarlier(ctx, p); err != nil {
			return nil, err
		}
		if x := a.tryBegin(p); x != nil {
			return x, nil
		}
	}
}

// awaitEarlier waits until any earlier move of the same pod is cleaned up.
func (a *Arrivals) awaitEarlier(ctx context.Context, p Plan) error {
	timeout := time.NewTimer(p.commitWait())
	defer timeout.Stop()
	for {
		a.mu.Lock()
		earlier := a.earlier(p)
		a.mu.Unlock()
		if earlier == nil {
			return nil
		}
		err := fmt.Errorf("the earlier move %s of pod %s is still being cleaned up", earlier.plan.ID, earlier.plan.Pod.Name)
		select {
		case <-earlier.ended:
		case <-timeout.C:
			return err
		case <-ctx.Done():
			return errors.Join(err, ctx.Err())
		}
	}
}

// earlier returns an open arrival of the same pod or volume from another move, or nil. The caller holds a.mu.
func (a *Arrivals) earlier(p Plan) *arrival {
	for _, x := range a.open {
		if x.plan.Pod.Overlaps(p.Pod) && x.plan.ID != p.ID {
			return x
		}
	}
	return nil
}

// tryBegin is like begin, but returns nil instead of waiting.
func (a *Arrivals) tryBegin(p Plan) *arrival {
	a.mu.Lock()
	defer a.mu.Unlock()
	if x, ok := a.open[p.ID]; ok {
		return x
	}
	if a.earlier(p) != nil {
		return nil
	}
	x := a.newArrival(p, decide.NewTarget(p.move()))
	a.open[p.ID] = x
	a.jobs.Go(x.run)
	return x
}

// authorise returns the plan of a move as the mesh has committed it. It trusts only the ID from the peer, and checks
// the rest against the committed state: a peer must not choose which program runs here, or at which address.
func (a *Arrivals) authorise(ctx context.Context, peer string, p Plan) (Plan, error) {
	return a.awaitCommitted(ctx, p, func(v state.View) (Plan, bool, error) {
		m, ok := v.Migration(p.ID)
		if !ok {
			return p, false, nil
		}
		pod, known := v.Pod(m.Pod)
		switch {
		case m.Phase != state.Reserved:
			return p, false, fmt.Errorf("move %s is %s", p.ID, m.Phase)
		case m.Source != peer || m.Source != p.Source || m.Target != a.Node || m.Target != p.Target ||
			m.Epoch != p.Epoch() || m.UID != p.Pod.UID || !known || pod.UID != m.UID:
			return p, false, fmt.Errorf("move %s does not match the mesh's record: pod %s from %s to %s", p.ID, m.Pod, m.Source, m.Target)
		}
		if !slices.Equal(pod.Borrowed, p.Pod.Borrowed) { // a volume would be sent twice, or not at all
			return p, false, fmt.Errorf("a pod that shares a volume with %s has just started or stopped: try again", m.Pod)
		}
		if (pod.Sleep == nil) != (p.Pod.Sleep == nil) {
			return p, false, fmt.Errorf("pod %s has just fallen asleep or woken: try again", m.Pod)
		}
		if s := pod.Standby; p.Standby != "" && (s == nil || s.Checkpoint != p.Standby) {
			return p, false, fmt.Errorf("the mesh has no standby %s of pod %s", p.Standby, m.Pod)
		}
		move, err := verifiedMove(v, p, pod)
		return Plan{
			ID: m.ID, Pod: pod, Source: m.Source, Target: m.Target, Mode: p.Mode, Terms: p.Terms, After: p.After, Standby: p.Standby, Chunks: p.Chunks,
			Unconfining: p.Unconfining, Group: m.Group, Armable: m.Armable, Processes: p.Processes, Kubernetes: move,
		}, true, err
	})
}

// awaitCommitted waits until this node's view has caught up with what a peer refers to.
func (a *Arrivals) awaitCommitted(ctx context.Context, p Plan, of func(state.View) (Plan, bool, error)) (Plan, error) {
	if !slices.Contains(Modes(), p.Mode) {
		return Plan{}, fmt.Errorf("the mode %q is not known to %s, whose drover may be older", p.Mode, a.Node)
	}
	ctx, cancel := context.WithTimeout(ctx, p.commitWait())
	defer cancel()
	changes := a.Ledger.Watch(ctx)
	for {
		if known, ok, err := of(a.Ledger.View()); ok || err != nil {
			return known, err
		}
		select {
		case <-ctx.Done():
			return Plan{}, fmt.Errorf("%s has not heard of move %s of pod %s: %w", a.Node, p.ID, p.Pod.Name, ctx.Err())
		case <-changes:
		}
	}
}

// find returns the arrival of a move, if peer is its source.
func (a *Arrivals) find(peer, id string) (*arrival, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	x, ok := a.open[id]
	if !ok || x.plan.Source != peer {
		return nil, fmt.Errorf("no move %s from %s is in progress on this node", id, peer)
	}
	return x, nil
}
