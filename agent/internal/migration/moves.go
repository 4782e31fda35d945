package migration

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/cluster"
	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/memsync"
	"github.com/drover-mesh/drover/agent/internal/ownership"
	"github.com/drover-mesh/drover/agent/internal/peer"
	"github.com/drover-mesh/drover/agent/internal/source"
	"github.com/drover-mesh/drover/agent/internal/standby"
	"github.com/drover-mesh/drover/agent/internal/task"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/migrate/decide"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/transport"
)

// maxReports is how many reports of finished moves an agent remembers.
const maxReports = 100

// podDriver is what this package needs of the pod driver.
type podDriver interface {
	driver.Manifests
	driver.CPU
}

// Manager drives the moves of pods away from this node. A request that ends cancels its move, which still is settled then.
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

	mu      sync.Mutex
	running map[string]*Move // by id
	reports []api.Report
}

// Start starts the move of a pod of this node.
func (m *Manager) Start(p state.Pod, target string, o api.MoveOptions) (*Move, error) {
	what := fmt.Sprintf("moving %s to %s", p.Name, target)
	plan, err := m.plan(p, target, o)
	if err != nil {
		return nil, err
	}
	if !m.Owner.Lock(p.UID) {
		return nil, api.Errorf(api.FailedPrecondition, what, "it is being started, moved or removed").WithCure("try again when that has ended")
	}
	x := m.open(plan)
	m.Tasks.Go(func(context.Context) { m.run(x) })
	return x, nil
}

// open makes a move known.
func (m *Manager) open(plan migrate.Plan) *Move {
	ctx, cancel := context.WithCancelCause(m.Tasks.Context())
	return m.add(&Move{plan: plan, asked: ctx, cancel: func() { cancel(migrate.ErrCancelled) }})
}

func (m *Manager) add(x *Move) *Move {
	x.done, x.changed = make(chan struct{}), make(chan struct{})
	to := peer.Client{Node: x.plan.Target, Transport: m.Transport, Link: peer.NewLink(x.plan.Target, x.plan.Terms.Stall, m.Config.Log)}
	x.departure = migrate.NewDeparture(m.Config, x.plan, standbySource{m.Source, m.Standbys, x.plan.Target}, to, x.publish)
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.running == nil {
		m.running = map[string]*Move{}
	}
	m.running[x.plan.ID] = x
	return x
}

// departureTimeout bounds how long a pod that comes back waits for its earlier copy to be removed: its files are on a disk.
const departureTimeout = 30 * time.Second

// AwaitDeparture returns when nothing of a pod that has left is being removed here any more, by its move or by whoever looks after what was left
// here. One that came back earlier would lose its files to that.
func (m *Manager) AwaitDeparture(ctx context.Context, p state.Pod) error {
	patience := time.NewTimer(departureTimeout)
	defer patience.Stop()
	for {
		var over <-chan struct{} // nil: only time tells
		if x := m.byPod(p.UID); x != nil {
			over = x.done
		} else if !m.Owner.Busy(p.UID) {
			return nil
		}
		err := fmt.Errorf("what was left of pod %s is still being removed", p.Name)
		select {
		case <-over:
		case <-time.After(retryInterval):
		case <-patience.C:
			return err
		case <-ctx.Done():
			return errors.Join(err, ctx.Err())
		}
	}
}

// byPod is a departure of that pod, nil if there is none.
func (m *Manager) byPod(uid string) *Move {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, x := range m.running {
		if x.plan.Pod.UID == uid {
			return x
		}
	}
	return nil
}

// run moves a pod that was claimed for it.
func (m *Manager) run(x *Move) {
	m.Probes.Stop(x.plan.Pod.UID)
	x.report, x.err = x.departure.Run(m.Tasks.Context(), x.asked)
	failed, ok := errors.AsType[*migrate.Error](x.err)
	if ok && failed.Step == string(decide.Reserve) { // the target may have had no room for what its standby had
		m.Standbys.Forget(x.plan.Pod.UID)
	}
	if ok && failed.Next != nil && m.Tasks.Context().Err() == nil {
		m.retry(x, *failed.Next)
	} else {
		m.Owner.Unlock(x.plan.Pod.UID)
		x.cancel()
	}
	m.end(x)
}

// retry begins a move again, whose pod is claimed.
func (m *Manager) retry(x *Move, plan migrate.Plan) {
	x.next = m.add(&Move{plan: plan, asked: x.asked, cancel: x.cancel})
	m.Tasks.Go(func(context.Context) { m.run(x.next) })
}

func (m *Manager) end(x *Move) {
	defer close(x.done)
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.running, x.plan.ID)
	if x.err == nil {
		m.reports = append(m.reports, reportOf(x.report))
		m.reports = m.reports[max(0, len(m.reports)-maxReports):]
	}
}

// Recover makes the moves known that an earlier agent has left. settle ends them, once this node has caught up with the mesh, or goes on
// with them.
func (m *Manager) Recover() (settle func()) {
	left, err := migrate.Leftovers(m.Config)
	if err != nil {
		m.Config.Log.Error("reading the journals of earlier moves", "err", err)
	}
	all := make([]*Move, len(left))
	for i, l := range left {
		all[i] = m.open(l.Plan)
		if err := m.Driver.Unthrottle(l.Plan.Pod.UID); err != nil { // that needn't wait for a majority
			m.Config.Log.Warn("lifting the throttle of an earlier move", "move", l.Plan.ID, "err", err)
		}
	}
	return func() {
		for i, l := range left {
			m.Tasks.Go(func(context.Context) { m.recoverMove(all[i], l) })
		}
	}
}

func (m *Manager) recoverMove(x *Move, l migrate.Leftover) {
	defer m.end(x)
	p := l.Plan
	next, err := l.Settle(m.Tasks.Context(), m.Config, lockingSource{m.Source, m.Owner})
	x.err = api.Errorf(api.Unavailable, fmt.Sprintf("moving %s to %s", p.Pod.Name, p.Target), "the agent of %s has started again since", p.Source).
		WithCure("drover pod get " + p.Pod.Name + " shows where it runs")
	if err != nil && m.Tasks.Context().Err() == nil {
		m.Config.Log.Error("settling an earlier move", "move", p.ID, "err", err)
	}
	for next != nil && !m.Owner.Lock(p.Pod.UID) { // whoever looks after this node's pods has it for a moment
		if !task.Sleep(m.Tasks.Context(), retryInterval) {
			next = nil
		}
	}
	if next != nil {
		m.retry(x, *next)
	} else {
		x.cancel()
	}
}

// Follow tells progress what happens until the move is over. When ctx ends it cancels the move, and still waits.
func (m *Manager) Follow(ctx context.Context, x *Move, progress api.Progress) (api.Report, error) {
	cancel := x.cancel
	defer context.AfterFunc(ctx, func() {
		if m.Tasks.Context().Err() == nil { // or else the next agent goes on with it
			cancel()
		}
	})()
	for x.stream(progress); x.next != nil; x.stream(progress) {
		x = x.next
	}
	switch {
	case x.err == nil:
		return reportOf(x.report), nil
	case m.Tasks.Context().Err() != nil:
		return api.Report{}, api.Errorf(api.Unavailable, fmt.Sprintf("moving %s to %s", x.plan.Pod.Name, x.plan.Target), "the agent of %s stops", x.plan.Source).
			WithCure("its next start settles the move, or goes on with it")
	}
	return api.Report{}, moveError(x.plan, x.err)
}

// Find returns the running move with that id, or which that one has become, or of the pod of that name.
func (m *Manager) Find(name string) (*Move, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, x := range m.running {
		if x.plan.Begins(name) || x.plan.Pod.Name == name {
			return x, true
		}
	}
	return nil, false
}

func (m *Manager) Report(id string) *api.Report {
	m.mu.Lock()
	defer m.mu.Unlock()
	for i := range m.reports {
		if m.reports[i].ID == id {
			return &m.reports[i]
		}
	}
	return nil
}

// PagesLeft hears how far the target of a move from here is.
func (m *Manager) PagesLeft(id string, pages int64) {
	if x := m.byID(id); x != nil {
		x.departure.Left(pages)
	}
}

// MemoryLost hears that it won't get further.
func (m *Manager) MemoryLost(id string, why error) {
	if x := m.byID(id); x != nil {
		x.departure.Bereft(why)
	}
}

// byID is the move that is under way with that id, nil if there is none.
func (m *Manager) byID(id string) *Move {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.running[id]
}

// retryInterval is how often a move checks whether its pod has been unlocked.
const retryInterval = 250 * time.Millisecond

// Step names the step that a running move has reached, or returns "".
func (m *Manager) Step(id string) string {
	if x := m.byID(id); x != nil {
		return x.step()
	}
	return ""
}

// Cancel cancels a move, waits until it is undone, and returns its record.
func (m *Manager) Cancel(ctx context.Context, what string, x *Move) (state.Migration, error) {
	x.cancel()
	for over := false; !over; {
		select {
		case <-x.done:
		case <-ctx.Done():
			return state.Migration{}, ctx.Err()
		}
		if over = x.next == nil; !over {
			x = x.next
		}
	}
	if x.err == nil {
		return state.Migration{}, api.Errorf(api.FailedPrecondition, what, "it was past its point of no return: the pod runs on %s", x.plan.Target)
	}
	return x.outcome(ctx, m.State)
}
