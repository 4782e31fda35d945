package migrate

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/drover-mesh/drover/agent/migrate/decide"
	"github.com/drover-mesh/drover/state"
)

// Config is what departures and arrivals of a node work with.
type Config struct {
	Node     string // this node
	Journals string // directory of its journals
	Ledger   Ledger
	Leases   Leases // nil: this node never has one, and lets no pod run that needs it
	Log      *slog.Logger
	Reach    func(ctx context.Context, point string) // see points.go; may be nil
}

// tellEvery is how often those who watch hear of a step that goes on.
const tellEvery = 250 * time.Millisecond

// Departure is a move seen from the node that the pod leaves, which drives it. What it does when, decide.Source decides.
type Departure struct {
	Config
	plan     Plan
	source   Source
	target   Target
	driver   *driver
	watch    func(Progress)
	pace     *Pace
	watching sync.Mutex // held while watch is called

	// What a step leaves for those after it.
	offer      Offer
	warming    *task[any] // the path finds its speed while both ends prepare
	upper      Upper
	uppers     int
	files      FilesSent
	cutFiles   context.CancelFunc // ends the call that has sent the last of them
	cutTrail   context.CancelFunc // those of the trail
	pages      io.WriteCloser
	cutPages   context.CancelFunc
	memory     Memory        // nil in stop-copy
	rest       *task[*Sum]   // what is left of the memory at the freeze is sent
	looked     chan struct{} // closed when CRIU may change the memory of the frozen pod
	images     *task[[]File] // each is sent as soon as it is whole
	readying   *task[any]    // the target starts CRIU by the first of them
	behind     bool          // it follows the pod
	cutover    Cutover
	dump       Dump
	milestones Milestones
	dumping    sync.WaitGroup
	listening  sync.WaitGroup

	unsentFiles, unsentMemory unsent

	throttles atomic.Bool // the memory is there, and has throttled the pod
	cut       atomic.Bool // the link has been down since the last round was judged

	life   context.Context //nolint:containedctx // the agent's
	asked  context.Context //nolint:containedctx // ends when the move is cancelled, for who waits at a point of a drill
	now    going
	steps  []StepTime // those that are done
	notes  string     // of the step that goes on
	failed *Error     // nil as long as nothing has

	begun       time.Time
	sentBefore  int64
	sentFrozen  int64 // sent when the pod was frozen
	frozen      time.Time
	downtime    time.Duration
	frozenBytes int64
	rounds      int
	slowed      time.Time // since when the pod was throttled
	throttled   time.Duration
	lowestShare float64
	memoryBytes int64
	savedBytes  int64
	left        atomic.Int64           // pages that the pod runs without
	bereft      atomic.Pointer[string] // why it can't go on at the target
}

// NewDeparture readies the move of a pod from this node. watch is called for each thing that happens, one at a
// time; it must not block.
func NewDeparture(c Config, p Plan, s Source, t Target, watch func(Progress)) *Departure {
	return &Departure{Config: c, plan: p, source: s, target: t, watch: watch, pace: NewPace(p.Terms.Bandwidth)}
}

// Run moves the pod. When ctx is cancelled before the mesh has activated the move, it is rolled back; after that
// it goes on. life ends with the agent: then Run rolls back what it can within a grace, and leaves the rest to [Leftover.Settle].
//
// The error is an *Error, unless the move was refused before anything had changed (a *RefusedError, or why it
// could not begin). Whoever cancels gives ErrCancelled as the cause, or else the move may go on after a restart of the agent.
func (d *Departure) Run(life, ctx context.Context) (Report, error) {
	work, stop := outlive(life)
	defer stop()
	ctx, end := d.bounded(ctx)
	defer end()
	d.life, d.asked = life, ctx
	d.begun = time.Now()
	d.sentBefore = d.target.Sent()
	d.driver = newDriver(d.Config, d.plan, AsSource, decide.NewSource(d.plan.move()), d)
	cancel := func() {
		why := d.whyEnded()
		d.driver.tell(event{in: decide.Cancelled{Why: why.Error()}, err: why})
	}
	defer context.AfterFunc(ctx, cancel)()
	defer context.AfterFunc(life, cancel)()
	ended, err := d.driver.run(work, work)
	d.close()
	if d.driver.journal == nil && life.Err() == nil { // the next agent won't go on with it either
		d.driver.forgetLast()
	}
	if err := d.outcome(ended, err); err != nil {
		return Report{}, err
	}
	return Report{
		Plan:        d.plan,
		Steps:       d.steps,
		Downtime:    d.downtime,
		Total:       time.Since(d.begun),
		BytesSent:   d.target.Sent() - d.sentBefore,
		FrozenBytes: d.frozenBytes,
		Rounds:      d.rounds,
		Throttled:   d.throttled,
		LowestShare: d.lowestShare,
		MemoryBytes: d.memoryBytes, SavedBytes: d.savedBytes,
		Files: d.files,
	}, nil
}

// do implements hands.
func (d *Departure) do(ctx context.Context, s decide.Step) error {
	switch s {
	case decide.Thaw:
		return d.source.Thaw(ctx, d.plan)
	case decide.Revive:
		return d.source.Revive(ctx, d.plan)
	}
	if s != decide.Retire && d.asked.Err() != nil { // of which the machine may hear later than it has this done
		return d.whyEnded()
	}
	if s == decide.Preflight {
		d.pass(ctx, string(s))
	}
	for _, row := range pipeline() {
		if row.Step != s {
			continue
		}
		err := row.do(d, ctx)
		if errors.Is(err, ErrStopped) {
			d.Log.Warn("the target's agent has stopped", "move", d.plan.ID, "pod", d.plan.Pod.Name, "err", err)
			return errors.New(decide.Stopped(d.plan.Target)) // as that one says when it is back, whoever is first
		}
		return err
	}
	return fmt.Errorf("a source does not %s", s)
}

// recorded implements hands.
func (d *Departure) recorded(ctx context.Context, s decide.Step) { d.pass(ctx, string(s)) }

// pass comes to a point at which a drill may stop the move, until somebody cancels that.
func (d *Departure) pass(ctx context.Context, point string) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(d.asked, cancel)()
	d.reach(ctx, AsSource, point)
}

// proposing implements hands: what of the move is in the pod, and not wanted any more, ends before the mesh is asked.
func (d *Departure) proposing(_ context.Context, c state.Command) {
	if _, abort := c.(state.Abort); !abort {
		return
	}
	if d.dump != nil {
		if err := d.dump.Cancel(); err != nil {
			d.Log.Warn("ending CRIU's dump", "move", d.plan.ID, "err", err)
		}
	}
	d.closeMemory()
}

// handled implements hands.
func (d *Departure) handled(decide.Input) {}

// fired implements hands.
func (d *Departure) fired(t decide.Timer) decide.Input { return decide.Fired{Timer: t} }

// prepare is what a reservation has to be followed by.
func (d *Departure) prepare(ctx context.Context) error {
	d.notes = fmt.Sprintf("epoch %d", d.plan.Epoch())
	return d.target.Prepare(ctx, d.plan)
}

func (d *Departure) presync(ctx context.Context) error {
	for _, l := range d.offer.Missing {
		err := d.target.SendLayer(ctx, d.plan, l, func(w io.Writer) error { return d.source.Layer(ctx, l, d.pace.Over(ctx, w)) })
		if err != nil {
			return fmt.Errorf("sending layer %s: %w", l, err)
		}
	}
	var err error
	if d.upper, err = d.source.Upper(d.plan); err != nil {
		return err
	}
	if !d.plan.Terms.FilesLast {
		if err := d.target.Files(ctx, d.plan, d.upper.Known); err != nil {
			return fmt.Errorf("asking what the target has of the pod's files: %w", err)
		}
		if err := d.sendFiles(ctx); err != nil {
			return err
		}
	}
	if _, err := d.warming.wait(ctx); err != nil {
		return err
	}
	return d.warm(ctx) // again: what was sent meanwhile may have met losses
}

// warm lets the path find its speed, unless the move has a limit: the padding would not keep to it.
func (d *Departure) warm(ctx context.Context) error {
	if d.pace.rate > 0 {
		return nil
	}
	return d.target.Warm(ctx)
}

// retire destroys the frozen copy, which nobody holds any more.
func (d *Departure) retire(ctx context.Context) error {
	d.dumping.Wait()
	defer d.closeMemory() // to end the tracking of processes that are gone costs nothing
	return d.source.Retire(ctx, d.plan)
}

// listen tells the machine what the target reaches, until there is nothing more to hear.
func (d *Departure) listen() {
	for runs := false; ; {
		m, err := d.milestones.Next()
		switch {
		case err != nil:
			err = fmt.Errorf("waiting to hear of %s: %w", d.plan.Target, err)
			d.driver.tell(event{in: decide.Lost{Why: err.Error()}, err: err})
			return
		case m.Name == Failed && runs:
			d.bereft.Store(&m.Error)
			fallthrough
		case m.Name == Failed:
			d.driver.tell(event{in: decide.Lost{Why: m.Error}})
			return
		case m.Name == Resumed:
			runs, d.downtime = true, time.Since(d.frozen)-d.target.RTT()/2
		}
		d.driver.tell(event{in: decide.Reached{Milestone: decide.Milestone(m.Name)}})
		if m.Name == d.last() {
			return
		}
	}
}

// last is the last milestone of which the target tells.
func (d *Departure) last() string {
	if d.plan.memory().Behind {
		return Paged
	}
	return Released
}

// close frees what the steps left open. A move that ended has nothing else left.
func (d *Departure) close() {
	if d.warming != nil {
		d.warming.end()
	}
	if d.readying != nil {
		d.readying.end()
	}
	if d.milestones != nil {
		_ = d.milestones.Close()
	}
	if d.cutFiles != nil {
		d.cutFiles()
	}
	if d.cutTrail != nil {
		d.cutTrail()
	}
	d.listening.Wait()
	d.dumping.Wait()
	if d.images != nil {
		d.images.end()
	}
	d.closeMemory()
	if d.upper != nil {
		if err := d.upper.Close(); err != nil {
			d.Log.Warn("ending the watch over a pod's files", "move", d.plan.ID, "err", err)
		}
	}
}
