package migrate

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/drover-mesh/drover/agent/migrate/decide"
	"github.com/drover-mesh/drover/state"
)

// going is the step of a departure that goes on, as those who watch see it.
type going struct {
	step
	begun time.Time
	sent  int64  // when it began
	still func() // ends the telling of how it goes
}

// decided implements hands: it tells those who watch which step begins, and how the one before has ended.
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

// enter begins a step of the pipeline.
func (d *Departure) enter(s decide.Step) {
	for _, row := range pipeline() {
		if row.Step == s {
			d.now = going{step: row, begun: time.Now(), sent: d.target.Sent()}
		}
	}
	d.notes = ""
	started := Progress{Step: string(s), Node: d.where(d.now.step), Status: Started}
	if s == decide.Paging && d.behind {
		started.Left, started.Note = d.left.Load(), d.stake()
	}
	d.tell(started)
	d.now.still = d.tellGoing(d.now)
}

// leave ends the step that goes on. err is why it was not done.
func (d *Departure) leave(err error) {
	d.now.still()
	p := Progress{
		Step: string(d.now.Step), Node: d.where(d.now.step), Status: Done,
		Elapsed: time.Since(d.now.begun), Bytes: d.target.Sent() - d.now.sent, Note: d.notes,
	}
	if err == nil {
		d.steps = append(d.steps, StepTime{p.Step, p.Elapsed})
		d.tell(p)
		return
	}
	p.Status, p.Note = Broken, err.Error()
	if refused, ok := errors.AsType[*RefusedError](err); ok { // the whole of it follows
		p.Note = refused.Summary()
	}
	d.tell(p)
}

// outcome is what Run says of the end of a move, nil if the pod runs at the target. Without an end it is not settled yet.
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
		d.failed.Settled = fmt.Sprintf("it is not settled yet what becomes of the pod: %v; the agent will go on when it starts", unsettled)
		return d.failed
	case end.Outcome == decide.Moved && d.bereft.Load() != nil:
		return &Error{
			Pod: d.plan.Pod.Name, Step: string(decide.Paging), Node: d.plan.Target, Cause: errors.New(*d.bereft.Load()),
			Settled: "the pod has failed at " + d.plan.Target + " for good: its state is lost; see drover pod get",
		}
	case end.Outcome == decide.Moved:
		return nil
	case end.Outcome == decide.Untouched:
		return d.driver.failure(end.Why)
	}
	if !strings.HasPrefix(end.Why, end.Refusal) { // the target couldn't tell of it; the mesh keeps only the start of a long one
		d.failed.Cause = fmt.Errorf("%w; then %s gave the pod back: %s", d.failed.Cause, d.plan.Target, end.Refusal)
	}
	source, note := d.plan.Source, "the pod goes on at "+d.plan.Source
	switch {
	case end.Again:
		next := d.plan.next()
		d.failed.Next, d.failed.Settled = &next, fmt.Sprintf("the pod goes on at %s, and the move begins again when that agent is back", source)
		note += "; the move begins again, and what has arrived is not sent again"
	case end.Outcome == decide.Revived:
		d.failed.Settled = fmt.Sprintf("%s was lost: the pod goes on at %s from its state at the freeze, without its connections", d.plan.Target, source)
	case end.Outcome == decide.Gone:
		note = "the pod is another node's"
		d.failed.Settled = source + " was given up meanwhile, and another node has the pod: see drover pod get"
	default:
		d.failed.Settled = fmt.Sprintf("the pod goes on at %s as if nothing had been", source)
	}
	d.tell(Progress{Step: string(d.now.Step), Node: source, Status: Undone, Note: note})
	return d.failed
}

func (d *Departure) where(s step) string {
	if s.do == nil {
		return d.plan.Target
	}
	return d.plan.Source
}

// tellGoing tells now and then how much a step has sent, until the returned function is called.
func (d *Departure) tellGoing(g going) (end func()) {
	stop, ended := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(ended)
		tick := time.NewTicker(tellEvery)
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
					d.heedLink(away > 0)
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

// Left hears from the target how many pages the pod still lacks there.
func (d *Departure) Left(pages int64) { d.left.Store(pages) }

// Bereft hears that pages which the pod lacks there are gone. The target says so too, but may not be heard any more.
func (d *Departure) Bereft(why error) {
	d.bereft.CompareAndSwap(nil, new(fmt.Errorf("%w: %w", ErrBereft, why).Error()))
}

// stake is what people are told when the pod runs and not all of its memory is there.
func (d *Departure) stake() string {
	return fmt.Sprintf("until the last page has arrived the pod needs both %s and %s", d.plan.Source, d.plan.Target)
}

func (d *Departure) tell(p Progress) {
	d.Log.Info("move", "id", d.plan.ID, "pod", d.plan.Pod.Name, "step", p.Step, "node", p.Node, "status", p.Status, "ms", p.Elapsed.Milliseconds(), "note", p.Note)
	d.show(p)
}

// show tells those who watch, one thing at a time.
func (d *Departure) show(p Progress) {
	d.watching.Lock()
	defer d.watching.Unlock()
	d.watch(p)
}
