package migrate

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/drover-mesh/drover/agent/migrate/decide"
	"github.com/drover-mesh/drover/state"
)

// runningStep is the current step of an outgoing move, for progress reports.
type runningStep struct {
	step
	begun       time.Time
	sent        int64  // bytes sent when it started
	stopReports func() // stops its progress reports
}

// decided implements handler. It reports which step starts, and how the previous one ended.
func (d *Departure) decided(a decide.Action) {
	switch a := a.(type) {
	case decide.Do:
		if a.Step == decide.Preflight {
			d.enter(a.Step)
		}
	case decide.Record:
		d.leave(nil)
		d.enter(a.Step)
	case decide.Propose:
		if abort, ok := a.Command.(state.Abort); ok && d.failed == nil {
			cause := d.driver.failure(abort.Reason)
			d.failed = &Error{Pod: d.plan.Pod.Name, Step: string(d.now.Step), Node: d.where(d.now.step), Cause: cause}
			d.leave(cause)
		} else if ok && !d.frozen.IsZero() && time.Since(d.frozen) > unsettledAfter {
			d.report(Progress{Step: string(d.now.Step), Node: d.plan.Source, Status: Going, Note: d.unsettled()})
		}
	case decide.Finish:
		switch {
		case a.Outcome == decide.Untouched:
			d.leave(d.driver.failure(a.Why))
		case d.failed == nil:
			d.leave(nil)
		}
	}
}

// unsettledAfter is how long after the freeze a failed move says what it waits for.
const unsettledAfter = 10 * time.Second

func (d *Departure) unsettled() string {
	if record, _ := d.Ledger.View().Migration(d.plan.ID); record.Phase == state.Activated || record.MayRunAtTarget() {
		return fmt.Sprintf("waiting for %s, which may have taken the pod over; if it is lost, see drover node rm %[1]s", d.plan.Target)
	}
	return "waiting for the mesh's servers"
}

// enter starts a step of the pipeline.
func (d *Departure) enter(s decide.Step) {
	for _, row := range pipeline() {
		if row.Step == s {
			d.now = runningStep{step: row, begun: time.Now(), sent: d.target.Sent()}
		}
	}
	d.notes = ""
	started := Progress{Step: string(s), Node: d.where(d.now.step), Status: Started}
	if s == decide.Paging && d.postCopy {
		started.Left, started.Note = d.left.Load(), d.postCopyWarning()
	}
	d.report(started)
	d.now.stopReports = d.reportProgress(d.now)
}

// leave ends the current step. err is why it failed, or nil.
func (d *Departure) leave(err error) {
	d.now.stopReports()
	p := Progress{
		Step: string(d.now.Step), Node: d.where(d.now.step), Status: Done,
		Elapsed: time.Since(d.now.begun), Bytes: d.target.Sent() - d.now.sent, Note: d.notes,
	}
	if err == nil {
		d.steps = append(d.steps, StepTime{p.Step, p.Elapsed})
		if found := d.warnings[d.warned:]; len(found) > 0 {
			p.Warnings, p.Note = strings.Join(found, "\n"), strings.TrimPrefix(p.Note+"; "+strings.Join(found, "; "), "; ")
			d.warned = len(d.warnings)
		}
		d.report(p)
		return
	}
	p.Status, p.Note = Broken, err.Error()
	if refused, ok := errors.AsType[*RefusedError](err); ok { // the details follow in the error
		p.Note = refused.Summary()
	}
	d.report(p)
}

// outcome returns the error for Run, or nil if the pod runs at the target. A nil end means that the move is unresolved.
func (d *Departure) outcome(end *decide.Finish, unsettled error) error {
	switch {
	case end == nil && d.driver.journal == nil: // nothing was reserved, so nothing has changed
		d.leave(unsettled)
		return unsettled
	case end == nil && d.failed == nil:
		d.leave(unsettled)
		d.failed = &Error{Pod: d.plan.Pod.Name, Step: string(d.now.Step), Node: d.where(d.now.step), Cause: unsettled}
		fallthrough
	case end == nil:
		d.failed.Settled = fmt.Sprintf("the pod's location is not decided yet: %v; the agent will continue when it restarts", unsettled)
		return d.failed
	case end.Outcome == decide.Moved && d.memoryLost.Load() != nil:
		return &Error{
			Pod: d.plan.Pod.Name, Step: string(decide.Paging), Node: d.plan.Target, Cause: errors.New(*d.memoryLost.Load()),
			Settled: "the pod has failed at " + d.plan.Target + " permanently: its state is lost; see drover pod get",
		}
	case end.Outcome == decide.Moved:
		return nil
	case end.Outcome == decide.Untouched:
		return d.driver.failure(end.Why)
	}
	if !strings.HasPrefix(end.Why, end.Refusal) { // the target could not report it; the mesh keeps only the start of a long reason
		d.failed.Cause = fmt.Errorf("%w; then %s gave the pod back: %s", d.failed.Cause, d.plan.Target, end.Refusal)
	}
	source, note := d.plan.Source, "the pod continues at "+d.plan.Source
	switch {
	case end.Again:
		next := d.plan.next()
		d.failed.Next, d.failed.Settled = &next, fmt.Sprintf("the pod continues at %s, and the move is retried when that agent is back", source)
		note += "; the move will be retried, and data that has arrived is not sent again"
	case end.Outcome == decide.Revived:
		d.failed.Settled = fmt.Sprintf("%s was lost: the pod continues at %s from its state at the freeze, without its connections; anything it did on %[1]s is lost", d.plan.Target, source)
	case end.Outcome == decide.Gone:
		note = "another node owns the pod"
		d.failed.Settled = source + " was declared lost meanwhile, and another node has the pod: see drover pod get"
	default:
		d.failed.Settled = fmt.Sprintf("the pod continues at %s, unchanged", source)
	}
	d.report(Progress{Step: string(d.now.Step), Node: source, Status: Undone, Note: note})
	return d.failed
}

func (d *Departure) where(s step) string {
	if s.do == nil {
		return d.plan.Target
	}
	return d.plan.Source
}

// reportProgress periodically reports how much a step has sent, until the returned function is called.
func (d *Departure) reportProgress(g runningStep) (end func()) {
	stop, ended := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(ended)
		tick := time.NewTicker(progressInterval)
		defer tick.Stop()
		for {
			select {
			case <-stop:
				return
			case <-tick.C:
				p := Progress{
					Step: string(g.Step), Node: d.where(g.step), Status: Going, Elapsed: time.Since(g.begun), Bytes: d.target.Sent() - g.sent,
				}
				if g.Step == decide.Paging {
					p.Left = d.left.Load()
				}
				away := d.target.Away()
				if away > 0 {
					p.Note = fmt.Sprintf("waiting for the link to %s, %d s", d.plan.Target, int(away.Seconds()))
				}
				if g.Step == decide.Precopy || g.Step == decide.Freeze {
					d.observeLink(away > 0)
				}
				d.show(p)
			}
		}
	}()
	return func() {
		close(stop)
		<-ended
	}
}

// Left records how many pages the pod still lacks at the target.
func (d *Departure) Left(pages int64) { d.left.Store(pages) }

// Bereft records that pages which the pod lacks at the target are lost. The target reports that too, but may be
// unreachable.
func (d *Departure) Bereft(why error) {
	d.memoryLost.CompareAndSwap(nil, new(fmt.Errorf("%w: %w", ErrBereft, why).Error()))
}

// postCopyWarning tells the user what is at risk while the pod runs without all of its memory.
func (d *Departure) postCopyWarning() string {
	return fmt.Sprintf("until the last page has arrived the pod needs both %s and %s", d.plan.Source, d.plan.Target)
}

func (d *Departure) report(p Progress) {
	d.Log.Info("move", "id", d.plan.ID, "pod", d.plan.Pod.Name, "step", p.Step, "node", p.Node, "status", p.Status, "ms", p.Elapsed.Milliseconds(), "note", p.Note,
		"move", d.plan.ID) // id is the older key
	d.show(p)
}

// show passes an event to the watcher, one at a time.
func (d *Departure) show(p Progress) {
	sending := []decide.Step{decide.Precopy, decide.Freeze, decide.Final}
	if reporter := d.reporter.Load(); reporter != nil && slices.Contains(sending, decide.Step(p.Step)) {
		p.Memory = new((*reporter).Progress())
		if p.Round != nil { // the next round has not scanned yet
			p.Memory.Unsent = int64(p.Round.Then.Dirty) << 12
		}
	}
	d.watching.Lock()
	defer d.watching.Unlock()
	d.watch(p)
}
