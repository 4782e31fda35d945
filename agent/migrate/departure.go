package migrate

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/drover-mesh/drover/agent/migrate/decide"
	"github.com/drover-mesh/drover/state"
)

// Config is shared by a node's outgoing and incoming moves.
type Config struct {
	Node     string // this node
	Journals string // directory of its journals
	Notes    Notes
	Ledger   Ledger
	Leases   Leases // nil means that the node never has a lease, and runs no pod that needs one
	Log      *slog.Logger
	Reach    func(ctx context.Context, point string) // called at each drill point (points.go); may be nil

	// ReachPod is like Reach, and also gets the name of the pod.
	ReachPod func(ctx context.Context, pod, point string)

	// ObserveArrival is called when an incoming move starts or is recovered. It must not block, and may be nil.
	ObserveArrival func(Plan) ArrivalRecorder
}

// progressInterval is how often the progress of a running step is reported.
const progressInterval = 250 * time.Millisecond

// Departure is an outgoing move. The source node drives it, and decide.Source makes all decisions.
type Departure struct {
	Config
	plan     Plan
	source   Source
	target   Target
	driver   *driver
	watch    func(Progress)
	pace     *Pace
	watching sync.Mutex // held while watch is called

	// State that a step leaves for later steps.
	checked     Preflight
	offer       Offer
	warming     *task[any] // ramps up the congestion window while both ends prepare
	upper       Upper
	uppers      int
	files       FilesSent
	cancelFiles context.CancelFunc // cancels the call that sent the last files
	cancelTrail context.CancelFunc // cancels the calls of the trailing rounds
	pages       io.WriteCloser
	cancelPages context.CancelFunc
	memory      Memory            // nil in stop-copy
	rest        *task[*Sum]       // sends the memory that is left at the freeze
	scanned     chan struct{}     // closed when CRIU may change the memory of the frozen pod
	images      *task[[]File]     // sends each image as soon as it is complete
	readying    *task[any]        // waits for the target to start CRIU from the first images
	postCopy    bool              // the remaining memory is sent after the pod resumes
	replaced    bool              // the Pod object of a kubelet's pod has been replaced
	stage       state.MemberStage // as last reported to the pod's group
	waitingFor  string            // the other members, as last shown
	cutover     Cutover
	dump        Dump
	manifest    Manifest
	milestones  Milestones
	dumping     sync.WaitGroup
	listening   sync.WaitGroup

	unsentFiles, unsentMemory unsent

	filesBegan time.Time // when the last generation of files began to cross the link
	filesRate  float64   // the highest at which one was sent and applied, in bytes a second

	reporter    atomic.Pointer[MemoryReporter] // memory, once it is open
	throttles   atomic.Bool                    // memory is open, and has throttled the pod
	linkWasDown atomic.Bool                    // the link has been down since the last round was evaluated

	lifetime context.Context //nolint:containedctx // the agent's
	moveCtx  context.Context //nolint:containedctx // ends when the move is cancelled, which ends a pause at a drill point
	now      runningStep
	steps    []StepTime // the completed steps
	notes    string     // for the running step
	warnings []string   // of all steps
	warned   int        // how many of them were reported
	failed   *Error     // nil until something fails

	begun          time.Time
	sentBefore     int64
	sentFrozen     int64 // bytes sent before the freeze
	frozen         time.Time
	downtime       time.Duration
	frozenBytes    int64
	rounds         int
	throttledSince time.Time // when the pod was first throttled
	throttled      time.Duration
	lowestShare    float64
	memoryBytes    int64
	savedBytes     int64
	closing        int                    // connections that stay behind
	left           atomic.Int64           // pages that the running pod still lacks
	memoryLost     atomic.Pointer[string] // why the pod can't continue at the target
}

// NewDeparture prepares to move a pod from this node. watch is called for each event, one at a time, and must not
// block.
func NewDeparture(c Config, p Plan, s Source, t Target, watch func(Progress)) *Departure {
	return &Departure{Config: c, plan: p, source: s, target: t, watch: watch, pace: NewPace(p.Terms.Bandwidth)}
}

// Run moves the pod. If ctx is cancelled before the mesh has activated the move, the move is rolled back; after that it
// continues. lifetime ends when the agent stops. Run then rolls back what it can within a grace period, and leaves the
// rest to [Leftover.Settle].
//
// The error is an *Error, unless the move ended before anything changed: then it is a *RefusedError, or the reason why
// the move could not start. Cancel ctx with ErrCancelled as the cause; otherwise the move may be retried after the
// agent restarts.
func (d *Departure) Run(lifetime, ctx context.Context) (Report, error) {
	work, stop := outlive(lifetime)
	defer stop()
	ctx, end := d.bounded(ctx)
	defer end()
	d.lifetime, d.moveCtx = lifetime, ctx
	d.begun = time.Now()
	d.sentBefore = d.target.Sent()
	d.plan.Armable = d.armable()
	d.driver = newDriver(d.Config, d.plan, AsSource, decide.NewSource(d.plan.move()), d)
	cancel := func() {
		why := d.whyEnded()
		d.driver.post(event{in: decide.Cancelled{Why: why.Error()}, err: why})
	}
	defer context.AfterFunc(ctx, cancel)()
	defer context.AfterFunc(lifetime, cancel)()
	ended, err := d.driver.run(work, work)
	d.close()
	if d.driver.journal == nil && lifetime.Err() == nil { // the next agent must not retry it either
		d.driver.removeRetried()
	}
	if err := d.outcome(ended, err); err != nil {
		return Report{}, err
	}
	notes := d.checked.Notes()
	if d.downtime == 0 {
		d.downtime = time.Since(d.frozen)
		notes = append(notes, "the downtime is an upper bound: "+d.plan.Target+" could not report when the pod resumed")
	}
	return Report{
		Plan:        d.plan,
		Handover:    d.handover(),
		Steps:       d.steps,
		Downtime:    d.downtime,
		Total:       time.Since(d.begun),
		BytesSent:   d.target.Sent() - d.sentBefore,
		FrozenBytes: d.frozenBytes,
		Rounds:      d.rounds,
		Throttled:   d.throttled,
		LowestShare: d.lowestShare,
		MemoryBytes: d.memoryBytes, SavedBytes: d.savedBytes,
		Files: d.files, Warnings: d.warnings, Notes: notes, Closing: d.closing,
	}, nil
}

// do implements handler.
func (d *Departure) do(ctx context.Context, s decide.Step) error {
	switch s {
	case decide.Thaw:
		return d.source.Thaw(ctx, d.plan)
	case decide.Revive:
		return d.source.Revive(ctx, d.plan)
	}
	if s != decide.Retire && d.moveCtx.Err() != nil { // the machine may learn of the cancellation only after it started this step
		return d.whyEnded()
	}
	if s == decide.Preflight {
		d.drillPoint(ctx, string(s))
	}
	for _, row := range append(pipeline(), step{decide.Handover, (*Departure).handOver}) {
		if row.Step != s {
			continue
		}
		err := row.do(d, ctx)
		if errors.Is(err, ErrStopped) {
			d.Log.Warn("the target's agent has stopped", "move", d.plan.ID, "pod", d.plan.Pod.Name, "err", err)
			return errors.New(decide.Stopped(d.plan.Target)) // the reason that the restarted target gives, so it doesn't matter who aborts first
		}
		return err
	}
	return fmt.Errorf("a source can't run step %s", s)
}

// recorded implements handler.
func (d *Departure) recorded(ctx context.Context, s decide.Step) { d.drillPoint(ctx, string(s)) }

// drillPoint passes a point at which a drill may pause the move. Cancelling the move ends the pause.
func (d *Departure) drillPoint(ctx context.Context, point string) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(d.moveCtx, cancel)()
	d.reach(ctx, d.plan, AsSource, point)
}

// proposing implements handler. Before an Abort it stops the dump and the memory tracking in the pod.
func (d *Departure) proposing(_ context.Context, c state.Command) {
	if _, abort := c.(state.Abort); !abort {
		return
	}
	if d.dump != nil {
		if err := d.dump.Cancel(); err != nil {
			d.Log.Warn("could not cancel CRIU's dump", "move", d.plan.ID, "err", err)
		}
	}
	d.closeMemory()
}

// handled implements handler.
func (d *Departure) handled(decide.Input) {}

// fired implements handler.
func (d *Departure) fired(t decide.Timer) decide.Input { return decide.Fired{Timer: t} }

// prepare has the target prepare, once the move is reserved.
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
	return d.warm(ctx) // again: packet loss in the meantime may have slowed the path
}

// warm ramps up the path's congestion window. It is skipped if the move has a bandwidth limit, which the padding would
// exceed.
func (d *Departure) warm(ctx context.Context) error {
	if d.pace.rate > 0 {
		return nil
	}
	return d.target.Warm(ctx)
}

// retire destroys the frozen copy, once CRIU has detached from it.
func (d *Departure) retire(ctx context.Context) error {
	d.dumping.Wait()
	defer d.closeMemory() // last, because it costs nothing to stop tracking processes that are gone
	return d.source.Retire(ctx, d.plan)
}

// listen passes the target's milestones to the machine, until there are no more.
func (d *Departure) listen() {
	for runs, awaited := false, []string{Activated, d.lastMilestone()}; len(awaited) > 0; {
		m, err := d.milestones.Next()
		switch {
		case err != nil:
			err = fmt.Errorf("waiting for a report from %s: %w", d.plan.Target, err)
			d.driver.post(event{in: decide.Lost{Why: err.Error()}, err: err})
			return
		case m.Name == Failed && runs:
			d.memoryLost.Store(&m.Error)
			fallthrough
		case m.Name == Failed:
			d.driver.post(event{in: decide.Lost{Why: m.Error}})
			return
		case m.Name == Restored: // until then a slow link is still sending what final has written
			d.frozenBytes = d.target.Sent() - d.sentFrozen
		case m.Name == Resumed:
			runs, d.downtime = true, time.Since(d.frozen)-d.target.RTT()/2
		}
		d.driver.post(event{in: decide.Reached{Milestone: decide.Milestone(m.Name)}})
		awaited = slices.DeleteFunc(awaited, func(name string) bool { return name == m.Name })
	}
}

// lastMilestone returns the last milestone of the pod's way at the target.
func (d *Departure) lastMilestone() string {
	if d.plan.memory().Behind {
		return Paged
	}
	return Released
}

// close releases what the steps left open. A finished move holds nothing else.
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
	if d.cancelFiles != nil {
		d.cancelFiles()
	}
	if d.cancelTrail != nil {
		d.cancelTrail()
	}
	d.listening.Wait()
	d.dumping.Wait()
	if d.images != nil {
		d.images.end()
	}
	d.closeMemory()
	if d.upper != nil {
		if err := d.upper.Close(); err != nil {
			d.Log.Warn("could not stop watching a pod's files", "move", d.plan.ID, "err", err)
		}
	}
}
