package migration

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/custody/ownership"
	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/failover/standby"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/mesh/peer"
	"github.com/drover-mesh/drover/agent/internal/pipeline/source"
	"github.com/drover-mesh/drover/agent/internal/pods/sleeper"
	"github.com/drover-mesh/drover/agent/internal/telemetry/observe"
	"github.com/drover-mesh/drover/agent/internal/transfer/memsync"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/migrate/decide"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/transport"
)

const (
	// departureTimeout limits how long a returning pod waits for the removal of its earlier copy, which takes disk I/O.
	departureTimeout = 30 * time.Second
	// retryInterval is how often a move checks whether its pod has been unlocked.
	retryInterval = 250 * time.Millisecond
	// rollbackTime is more than a rollback takes after a cut between the two ends.
	rollbackTime = 10 * time.Second
)

// podDriver is what this package needs of the pod driver.
type podDriver interface {
	driver.Manifests
	driver.CPU
}

// Manager runs the moves of pods away from this node. Ending a request cancels its move, which is then still undone or
// completed.
type Manager struct {
	State     cluster.State
	Source    *source.Source
	Probes    driver.Probes
	Tasks     *task.Group // moves outlive the requests that start them
	Driver    podDriver
	MemSync   *memsync.Syncer
	Owner     *ownership.Owner
	Config    migrate.Config
	Transport *transport.Transport
	Standbys  *standby.Manager
	Observers observe.Observers
	// Sleeper may be nil.
	Sleeper *sleeper.Manager
	// Kubernetes is set on a Kubernetes node.
	Kubernetes KubernetesMoves

	meter peer.Meter

	mu      sync.Mutex
	running map[string]*Move // by id
}

// Start starts the move of a pod of this node.
func (m *Manager) Start(p state.Pod, target string, o api.MoveOptions) (*Move, error) {
	plan, err := m.Plan(p, target, o)
	if err != nil {
		return nil, err
	}
	return m.StartPlan(plan)
}

// StartPlan is Start for a plan that the caller has made.
func (m *Manager) StartPlan(plan migrate.Plan) (*Move, error) {
	if !m.Owner.Lock(plan.Pod.UID) {
		what := fmt.Sprintf("moving %s to %s", plan.Pod.Name, plan.Target)
		return nil, api.Errorf(api.FailedPrecondition, what, "it is being started, moved or removed").WithCure("try again when that has ended")
	}
	move := m.open(m.withSleep(plan), false)
	m.Tasks.Go(func(context.Context) { m.run(move) })
	return move, nil
}

// open registers a new move, or one that an earlier agent began.
func (m *Manager) open(plan migrate.Plan, recovered bool) *Move {
	ctx, cancel := context.WithCancelCause(m.Tasks.Context())
	return m.add(&Move{plan: plan, recovered: recovered, requestCtx: ctx, cancel: func() { cancel(migrate.ErrCancelled) }})
}

// add registers a move, and sets up its pipeline.
func (m *Manager) add(move *Move) *Move {
	move.done, move.changed = make(chan struct{}), make(chan struct{})
	move.recorder = m.Observers.ObserveMove(observe.Move{
		Move: move.summary(), UID: move.plan.Pod.UID, Epoch: move.plan.Epoch(), Started: time.Now(), Recovered: move.recovered,
		Limited: move.plan.Terms.Bandwidth > 0,
	})
	link := peer.NewLink(move.plan.Target, move.plan.Terms.Stall, m.Config.Log.With("move", move.plan.ID))
	move.share = m.meter.Open(m.Transport, move.plan.Target)
	to := peer.Client{Node: move.plan.Target, Transport: m.Transport, Link: link, Share: move.share}
	source := m.sourceOf(move.plan)
	if move.plan.Pod.Sleep != nil {
		source = wakingSource{source, move}
	} else if move.plan.Kubernetes == nil { // the kubelet's pods have no standbys, and their source has more methods
		source = standbySource{source, m.Standbys, move.plan.Target}
	}
	move.departure = migrate.NewDeparture(m.Config, move.plan, source, to, move.publish)
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.running == nil {
		m.running = map[string]*Move{}
	}
	m.running[move.plan.ID] = move
	return move
}

// AwaitDeparture waits until no earlier copy of a pod is being removed here, by its outgoing move or as a stale copy. A pod
// that returned sooner would lose its files to that removal.
func (m *Manager) AwaitDeparture(ctx context.Context, p state.Pod) error {
	timeout := time.NewTimer(departureTimeout)
	defer timeout.Stop()
	for {
		var done <-chan struct{} // nil if there is no move to wait for
		if move := m.byPod(p); move != nil {
			done = move.done
		} else if !m.Owner.Busy(p.UID) && (m.Kubernetes == nil || !m.Kubernetes.Busy(p.UID)) {
			return nil
		}
		err := fmt.Errorf("an earlier copy of pod %s is still being removed", p.Name)
		select {
		case <-done:
		case <-time.After(retryInterval):
		case <-timeout.C:
			return err
		case <-ctx.Done():
			return errors.Join(err, ctx.Err())
		}
	}
}

// byPod returns the outgoing move of a pod or of one of its volumes, or nil.
func (m *Manager) byPod(p state.Pod) *Move {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, move := range m.running {
		if move.plan.Pod.Overlaps(p) {
			return move
		}
	}
	return nil
}

// run moves a pod. The caller has locked the pod, and run unlocks it.
func (m *Manager) run(move *Move) {
	m.Probes.Stop(move.plan.Pod.UID)
	var recording sync.WaitGroup
	ended := make(chan struct{})
	recording.Go(func() { m.recordWarnings(move, ended) })
	next := m.depart(move)
	move.share.Close()
	close(ended)
	failed, ok := errors.AsType[*migrate.Error](move.err)
	if ok && failed.Step == string(decide.Reserve) { // the target may have had no space for the standby's memory
		m.Standbys.Forget(move.plan.Pod.UID)
	}
	if ok && failed.Next != nil {
		next = failed.Next
	}
	if next != nil && m.Tasks.Context().Err() == nil {
		m.retry(move, *next)
	} else {
		m.Owner.Unlock(move.plan.Pod.UID)
		move.cancel()
	}
	recording.Wait()
	m.end(move)
}

// retry starts a move again. The pod stays locked.
func (m *Manager) retry(move *Move, plan migrate.Plan) {
	move.next = m.add(&Move{plan: m.again(plan), requestCtx: move.requestCtx, cancel: move.cancel})
	m.Tasks.Go(func(context.Context) { m.run(move.next) })
}

// end tells the observers how a move has ended, and unregisters it.
func (m *Manager) end(move *Move) {
	defer close(move.done)
	result := m.result(move)
	m.logResult(move, result)
	move.recorder.End(result)
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.running, move.plan.ID)
}

// Recover registers the moves that an earlier agent left unfinished. Call finish once this node has caught up with the mesh. It
// undoes, completes or retries those moves.
func (m *Manager) Recover() (finish func()) {
	leftovers, err := migrate.Leftovers(m.Config)
	if err != nil {
		m.Config.Log.Error("reading the journals of earlier moves", "err", err)
	}
	all := make([]*Move, len(leftovers))
	for i, l := range leftovers {
		all[i] = m.open(l.Plan, true)
		if err := m.Driver.Unthrottle(l.Plan.Pod.UID); err != nil { // this does not have to wait for a quorum
			m.Config.Log.Warn("lifting the throttle of an earlier move", "move", l.Plan.ID, "err", err)
		}
	}
	return func() {
		for i, l := range leftovers {
			m.Tasks.Go(func(context.Context) { m.recoverMove(all[i], l) })
		}
	}
}

func (m *Manager) recoverMove(move *Move, l migrate.Leftover) {
	defer m.end(move)
	move.share.Close() // recovery sends no data
	p := l.Plan
	next, err := l.Settle(m.Tasks.Context(), m.Config, lockingSource{m.sourceOf(p), m.Owner})
	what := fmt.Sprintf("moving %s to %s", p.Pod.Name, p.Target)
	move.err = api.Errorf(api.Unavailable, what, "the agent of %s has restarted", p.Source).
		WithCure("drover pod get " + p.Pod.Name + " shows where it runs")
	if err != nil && m.Tasks.Context().Err() == nil {
		m.Config.Log.Error("recovering an earlier move", "move", p.ID, "err", err)
	}
	for next != nil && !m.Owner.Lock(p.Pod.UID) { // pod recovery may hold the lock briefly
		if !task.Sleep(m.Tasks.Context(), retryInterval) {
			next = nil
		}
	}
	if next != nil {
		m.retry(move, *next)
	} else {
		move.cancel()
	}
}

// Follow reports a move's events to progress until the move ends. If ctx ends first, it cancels the move and keeps waiting.
func (m *Manager) Follow(ctx context.Context, move *Move, progress api.Progress) (api.Report, error) {
	cancel := move.cancel
	defer context.AfterFunc(ctx, func() {
		if m.Tasks.Context().Err() == nil { // on shutdown, the next agent continues the move
			cancel()
		}
	})()
	for move.stream(progress); move.next != nil; move.stream(progress) {
		move = move.next
	}
	switch {
	case move.err == nil:
		return reportOf(move.report), nil
	case m.Tasks.Context().Err() != nil:
		what := fmt.Sprintf("moving %s to %s", move.plan.Pod.Name, move.plan.Target)
		return api.Report{}, api.Errorf(api.Unavailable, what, "the agent of %s is stopping", move.plan.Source).
			WithCure("when it starts again, it undoes or continues the move")
	}
	return api.Report{}, moveError(move.plan, move.err)
}

// Wait returns when a move has ended. If ctx ends first, it cancels the move and keeps waiting.
func (m *Manager) Wait(ctx context.Context, move *Move) {
	_, _ = m.Follow(ctx, move, Unobserved{})
}

// Unobserved is the progress of a move that nobody watches.
type Unobserved struct{}

// Started implements [api.Progress].
func (Unobserved) Started(api.Move) {}

// Event implements [api.Progress].
func (Unobserved) Event(api.Event) {}

// Find returns a running move by its id, by the id of the move that it retries, or by its pod's name.
func (m *Manager) Find(name string) (*Move, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, move := range m.running {
		if move.plan.Begins(name) || move.plan.Pod.Name == name {
			return move, true
		}
	}
	return nil, false
}

// PagesLeft records how many pages the target of an outgoing move still lacks.
func (m *Manager) PagesLeft(id string, pages int64) {
	if move := m.byID(id); move != nil {
		move.departure.Left(pages)
	}
}

// MemoryLost records that the target of an outgoing move can't get its remaining pages.
func (m *Manager) MemoryLost(id string, why error) {
	if move := m.byID(id); move != nil {
		move.departure.Bereft(why)
	}
}

// byID returns the running move with that id, or nil.
func (m *Manager) byID(id string) *Move {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.running[id]
}

// Step returns the step that a running move has reached, or "".
func (m *Manager) Step(id string) string {
	if move := m.byID(id); move != nil {
		return move.step()
	}
	return ""
}

// Cancel cancels a move, waits until it is undone, and returns its record. It stops waiting if unsettled says why the move can't end.
func (m *Manager) Cancel(ctx context.Context, what string, move *Move, unsettled func(id string) string) (state.Migration, error) {
	move.cancel()
	for done := false; !done; {
		select {
		case <-move.done:
		case <-time.After(rollbackTime):
			if why := unsettled(move.plan.ID); why != "" {
				return state.Migration{}, api.Errorf(api.FailedPrecondition, what, "%s", why)
			}
			continue
		case <-ctx.Done():
			return state.Migration{}, ctx.Err()
		}
		if done = move.next == nil; !done {
			move = move.next
		}
	}
	if move.err == nil {
		return state.Migration{}, api.Errorf(api.FailedPrecondition, what, "it was past its point of no return: the pod runs on %s", move.plan.Target)
	}
	return move.outcome(ctx, m.State)
}
