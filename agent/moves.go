package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/migrate/decide"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/transport"
)

// keptReports is how many reports of finished moves an agent remembers.
const keptReports = 100

// moves drives the moves of pods away from this node. A request that ends cancels its move, which still is settled then.
type moves struct {
	life      context.Context //nolint:containedctx // the agent's: moves outlive requests
	config    migrate.Config
	pods      *pods
	transport *transport.Transport
	standbys  *standbys // set before the first move runs
	jobs      sync.WaitGroup

	mu      sync.Mutex
	running map[string]*move // by id
	reports []api.Report
}

// move is a departure under way.
type move struct {
	plan      migrate.Plan
	departure *migrate.Departure
	asked     context.Context //nolint:containedctx // ends when nobody wants the move any more; that of next too
	cancel    context.CancelFunc
	done      chan struct{} // closed when report, err and next are set
	report    migrate.Report
	err       error
	next      *move // begins this one again, which the stop of an agent has ended

	mu     sync.Mutex
	events []migrate.Progress
	news   chan struct{} // closed and made anew with each event
}

func (m *move) tell(p migrate.Progress) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.events = append(m.events, p)
	close(m.news)
	m.news = make(chan struct{})
}

// since returns the events after the first n, and what closes with the next.
func (m *move) since(n int) ([]migrate.Progress, <-chan struct{}) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clone(m.events[n:]), m.news
}

// begin starts the move of a pod of this node.
func (m *moves) begin(p state.Pod, target string, o api.MoveOptions) (*move, error) {
	what := fmt.Sprintf("moving %s to %s", p.Name, target)
	plan, err := m.plan(p, target, o)
	if err != nil {
		return nil, err
	}
	if !m.pods.takeSoon(p.UID) {
		return nil, api.Errorf(api.FailedPrecondition, what, "it is being started, moved or removed").WithCure("try again when that has ended")
	}
	x := m.open(plan)
	m.jobs.Go(func() { m.run(x) })
	return x, nil
}

// open makes a move known.
func (m *moves) open(plan migrate.Plan) *move {
	ctx, cancel := context.WithCancelCause(m.life)
	return m.add(&move{plan: plan, asked: ctx, cancel: func() { cancel(migrate.ErrCancelled) }})
}

func (m *moves) add(x *move) *move {
	x.done, x.news = make(chan struct{}), make(chan struct{})
	to := peer{node: x.plan.Target, transport: m.transport, link: newLink(x.plan.Target, x.plan.Terms.Stall, m.config.Log)}
	x.departure = migrate.NewDeparture(m.config, x.plan, continuing{source{m.pods.host}, m.standbys, x.plan.Target}, to, x.tell)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.running[x.plan.ID] = x
	return x
}

// departedWithin bounds how long a pod that comes back waits for its earlier copy to be removed: its files are on a disk.
const departedWithin = 30 * time.Second

// departed returns when nothing of a pod that has left is being removed here any more, by its move or by whoever looks after what was left
// here. One that came back earlier would lose its files to that.
func (m *moves) departed(ctx context.Context, p state.Pod) error {
	patience := time.NewTimer(departedWithin)
	defer patience.Stop()
	for {
		var over <-chan struct{} // nil: only time tells
		if x := m.of(p.UID); x != nil {
			over = x.done
		} else if !m.pods.isBusy(p.UID) {
			return nil
		}
		err := fmt.Errorf("what was left of pod %s is still being removed", p.Name)
		select {
		case <-over:
		case <-time.After(lookAgain):
		case <-patience.C:
			return err
		case <-ctx.Done():
			return errors.Join(err, ctx.Err())
		}
	}
}

// of is a departure of that pod, nil if there is none.
func (m *moves) of(uid string) *move {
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
func (m *moves) run(x *move) {
	m.pods.probes.suspend(x.plan.Pod.UID)
	x.report, x.err = x.departure.Run(m.life, x.asked)
	failed, ok := errors.AsType[*migrate.Error](x.err)
	if ok && failed.Step == string(decide.Reserve) { // the target may have had no room for what its standby had
		m.standbys.forget(x.plan.Pod.UID)
	}
	if ok && failed.Next != nil && m.life.Err() == nil {
		m.goOn(x, *failed.Next)
	} else {
		m.pods.give(x.plan.Pod.UID)
		x.cancel()
	}
	m.end(x)
}

// goOn begins a move again, whose pod is claimed.
func (m *moves) goOn(x *move, plan migrate.Plan) {
	x.next = m.add(&move{plan: plan, asked: x.asked, cancel: x.cancel})
	m.jobs.Go(func() { m.run(x.next) })
}

func (m *moves) end(x *move) {
	defer close(x.done)
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.running, x.plan.ID)
	if x.err == nil {
		m.reports = append(m.reports, reportOf(x.report))
		m.reports = m.reports[max(0, len(m.reports)-keptReports):]
	}
}

// takeUp makes the moves known that an earlier agent has left. settle ends them, once this node has caught up with the mesh, or goes on
// with them.
func (m *moves) takeUp() (settle func()) {
	left, err := migrate.Leftovers(m.config)
	if err != nil {
		m.config.Log.Error("reading the journals of earlier moves", "err", err)
	}
	all := make([]*move, len(left))
	for i, l := range left {
		all[i] = m.open(l.Plan)
		if err := m.pods.runtime.Unthrottle(l.Plan.Pod.UID); err != nil { // that needn't wait for a majority
			m.config.Log.Warn("lifting the throttle of an earlier move", "move", l.Plan.ID, "err", err)
		}
	}
	return func() {
		for i, l := range left {
			m.jobs.Go(func() { m.settle(all[i], l) })
		}
	}
}

func (m *moves) settle(x *move, l migrate.Leftover) {
	defer m.end(x)
	p := l.Plan
	next, err := l.Settle(m.life, m.config, claiming{source{m.pods.host}, m.pods})
	x.err = api.Errorf(api.Unavailable, fmt.Sprintf("moving %s to %s", p.Pod.Name, p.Target), "the agent of %s has started again since", p.Source).
		WithCure("drover pod get " + p.Pod.Name + " shows where it runs")
	if err != nil && m.life.Err() == nil {
		m.config.Log.Error("settling an earlier move", "move", p.ID, "err", err)
	}
	for next != nil && !m.pods.takeSoon(p.Pod.UID) { // whoever looks after this node's pods has it for a moment
		if !wait(m.life, lookAgain) {
			next = nil
		}
	}
	if next != nil {
		m.goOn(x, *next)
	} else {
		x.cancel()
	}
}

// follow tells progress what happens until the move is over. When ctx ends it cancels the move, and still waits.
func (m *moves) follow(ctx context.Context, x *move, progress api.Progress) (api.Report, error) {
	cancel := x.cancel
	defer context.AfterFunc(ctx, func() {
		if m.life.Err() == nil { // or else the next agent goes on with it
			cancel()
		}
	})()
	for x.watch(progress); x.next != nil; x.watch(progress) {
		x = x.next
	}
	switch {
	case x.err == nil:
		return reportOf(x.report), nil
	case m.life.Err() != nil:
		return api.Report{}, api.Errorf(api.Unavailable, fmt.Sprintf("moving %s to %s", x.plan.Pod.Name, x.plan.Target), "the agent of %s stops", x.plan.Source).
			WithCure("its next start settles the move, or goes on with it")
	}
	return api.Report{}, moveError(x.plan, x.err)
}

// watch tells progress what happens until the move has ended.
func (m *move) watch(progress api.Progress) {
	p := m.plan
	progress.Started(api.Move{ID: p.ID, Pod: p.Pod.Name, From: p.Source, To: p.Target, Mode: string(p.Mode)})
	told := 0
	for over := false; ; {
		events, news := m.since(told)
		for _, e := range events {
			progress.Event(eventOf(e))
		}
		told += len(events)
		if over {
			return
		}
		select {
		case <-news:
		case <-m.done:
			over = true
		}
	}
}

// find returns the running move with that id, or which that one has become, or of the pod of that name.
func (m *moves) find(name string) (*move, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, x := range m.running {
		if x.plan.Begins(name) || x.plan.Pod.Name == name {
			return x, true
		}
	}
	return nil, false
}

func (m *moves) reportOf(id string) *api.Report {
	m.mu.Lock()
	defer m.mu.Unlock()
	for i := range m.reports {
		if m.reports[i].ID == id {
			return &m.reports[i]
		}
	}
	return nil
}

// outcome is the record of a move that was undone. Its end was agreed, and this node hears of it a moment later.
func (m *move) outcome(ctx context.Context, l ledger) (state.Migration, error) {
	if _, begun := errors.AsType[*migrate.Error](m.err); !begun {
		p := m.plan
		return state.Migration{
			ID: p.ID, Pod: p.Pod.Name, Source: p.Source, Target: p.Target, Epoch: p.Epoch(), Phase: state.Aborted,
			Reason: "cancelled before anything had changed",
		}, nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	changes := l.Watch(ctx)
	for {
		if r, ok := l.View().Migration(m.plan.ID); ok && !r.Phase.Open() {
			return r, nil
		}
		select {
		case <-ctx.Done():
			return state.Migration{}, ctx.Err()
		case <-changes:
		}
	}
}

func (m *move) step() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.events) == 0 {
		return ""
	}
	return m.events[len(m.events)-1].Step
}

func reportOf(r migrate.Report) api.Report {
	out := api.Report{
		ID: r.Plan.ID, Pod: r.Plan.Pod.Name, From: r.Plan.Source, To: r.Plan.Target, Mode: string(r.Plan.Mode),
		DowntimeMS: api.Milliseconds(r.Downtime), TotalMS: api.Milliseconds(r.Total), BytesSent: r.BytesSent, FrozenBytes: r.FrozenBytes,
		Rounds: r.Rounds, ThrottledMS: api.Milliseconds(r.Throttled), LowestCPUPct: percent(cmp.Or(r.LowestShare, 1)),
		MemoryBytes: r.MemoryBytes, SavedBytes: r.SavedBytes,
		FilesBytes: r.Files.Bytes, FilesFrozenBytes: r.Files.FrozenBytes, FilesFrozenMS: api.Milliseconds(r.Files.FrozenTime),
	}
	for _, s := range r.Steps {
		out.Steps = append(out.Steps, api.Step{Name: s.Name, MS: api.Milliseconds(s.Took)})
	}
	return out
}

func eventOf(p migrate.Progress) api.Event {
	states := map[migrate.Status]api.StepState{
		migrate.Started: api.StepStarted, migrate.Going: api.StepProgress, migrate.Done: api.StepDone,
		migrate.Broken: api.StepFailed, migrate.Undone: api.StepUndone,
	}
	e := api.Event{
		Step: p.Step, Node: p.Node, State: states[p.Status], MS: api.Milliseconds(p.Elapsed), BytesDone: p.Bytes, Note: p.Note,
		CPUPct: percent(p.Share), Remaining: p.Left,
	}
	if r := p.Round; r != nil {
		e.Round = &api.Round{
			Number: r.Number, Pages: int64(r.Went.Sent), Bytes: r.Went.Bytes, MS: api.Milliseconds(r.Went.Took), DirtyRate: r.Then.DirtyRate,
			LinkRate: r.Then.LinkRate, EstimateMS: api.Milliseconds(r.Then.Estimate), Next: string(r.Then.Do), Why: r.Then.Why,
		}
	}
	return e
}

// percent is a share with one decimal.
func percent(share float64) float64 { return math.Round(1000*share) / 10 }

// moveError says what became of a move that failed.
func moveError(p migrate.Plan, err error) error {
	what := fmt.Sprintf("moving %s to %s", p.Pod.Name, p.Target)
	var refused *migrate.RefusedError
	var failed *migrate.Error
	var said *api.Error
	switch {
	case errors.As(err, &said):
		return said
	case errors.As(err, &failed):
		why := fmt.Sprintf("step %s failed on %s: %v", failed.Step, failed.Node, failed.Cause)
		if errors.Is(failed.Cause, migrate.ErrCancelled) {
			why = "it was cancelled at step " + failed.Step
		}
		e := api.Errorf(api.Aborted, what, "%s", why).WithCure(failed.Settled)
		if errors.As(failed.Cause, &refused) { // it has come up since it was looked for
			e.Why, e.Refusals = fmt.Sprintf("at step %s %s", failed.Step, refused.Summary()), refusalsOf(refused.Refusals)
		}
		return e
	case errors.As(err, &refused):
		e := api.Errorf(api.FailedPrecondition, what, "%s", refused.Summary())
		e.Refusals = refusalsOf(refused.Refusals)
		return unchanged(e)
	case errors.Is(err, migrate.ErrCancelled), errors.Is(err, context.Canceled):
		return api.Errorf(api.Canceled, what, "it was cancelled before anything had changed")
	case errors.Is(err, transport.ErrUnreachable), errors.Is(err, transport.ErrLost):
		return unchanged(api.Errorf(api.Unavailable, what, "%v", err).WithCure("see drover node ls"))
	}
	return unchanged(api.Errorf(api.FailedPrecondition, what, "%v", err))
}
