package migrate

import (
	"context"
	"errors"
	"time"

	"github.com/drover-mesh/drover/agent/migrate/decide"
	"github.com/drover-mesh/drover/state"
)

// carryOut performs or starts an action. If its result is known immediately, carryOut returns it.
func (d *driver) carryOut(a decide.Action) (known event, ok bool) {
	d.handler.decided(a)
	switch a := a.(type) {
	case decide.Record:
		return d.record(a.Step, d.write)
	case decide.Note:
		return d.record(a.Step, d.note)
	case decide.Do:
		d.do(a.Step)
	case decide.Stop:
		d.stop()
		d.steps, d.stop = context.WithCancel(d.work) // a fresh context for the steps that undo the move
	case decide.Propose:
		d.propose(a)
	case decide.SetTimer:
		d.setTimer(a.Timer, a.After)
	case decide.RemoveJournal:
		d.removeNotes()
		_ = retry(d.work, d.journal.Remove, func(err error) {
			d.Log.Error("could not remove the journal of a move", "move", d.plan.ID, "err", err)
		})
	case decide.SetAside:
		d.removeNotes()
		_ = retry(d.work, d.journal.SetAside, func(err error) {
			d.Log.Error("could not keep the journal of a move for a retry", "move", d.plan.ID, "err", err)
		})
	case decide.Finish:
		d.end = &a
	}
	return event{}, false
}

func (d *driver) setTimer(name decide.Timer, after time.Duration) {
	if t, ok := d.timers[name]; ok {
		t.Stop()
	}
	d.set++
	e := event{in: decide.Fired{Timer: name}, of: d.set}
	d.timers[name] = timer{time.AfterFunc(after, func() { d.post(e) }), d.set}
}

// start runs f in the background and passes its result to the machine.
func (d *driver) start(f func() event) {
	d.pending++
	d.jobs.Go(func() {
		e := f()
		e.job = true
		d.post(e)
	})
}

func (d *driver) record(s decide.Step, write func(decide.Step) error) (known event, ok bool) {
	if err := write(s); err != nil {
		return event{in: decide.RecordFailed{Step: s, Why: err.Error()}, err: err}, true
	}
	recorded := event{in: decide.Recorded{Step: s}}
	if d.Reach == nil && d.ReachPod == nil {
		return recorded, true
	}
	d.start(func() event {
		d.handler.recorded(d.work, s)
		return recorded
	})
	return event{}, false
}

// recordAhead writes a step to the journal in the background, so that its Record need not wait for the disk. If this
// write fails, the Record repeats it.
func (d *driver) recordAhead(s decide.Step) {
	if j := d.journal; j != nil {
		d.jobs.Go(func() { _ = j.Begin(string(s)) })
	}
}

// write records a step, and creates the journal if needed.
func (d *driver) write(s decide.Step) (err error) {
	if d.journal != nil {
		return d.journal.Begin(string(s))
	}
	if err = d.Notes.create(d.plan, d.role); err == nil {
		d.journal, err = createJournal(d.Journals, d.role, d.plan)
	}
	if err != nil {
		d.removeNotes()
		return err
	}
	d.removeRetried()
	return nil
}

// note records a step without waiting for the disk. If that fails, as after a reboot, the journal takes it.
func (d *driver) note(s decide.Step) error {
	if d.Notes.keeps(d.plan) && d.Notes.add(d.plan, d.role, s) == nil {
		return nil
	}
	return d.write(s)
}

func (d *driver) removeNotes() {
	if err := d.Notes.remove(d.plan, d.role); err != nil {
		d.Log.Warn("could not remove the notes of a move", "move", d.plan.ID, "err", err)
	}
}

func (d *driver) do(s decide.Step) {
	ctx := d.steps
	d.start(func() event {
		err := d.operation(string(s), func() error { return d.handler.do(ctx, s) })
		switch {
		case err == nil:
			return event{in: decide.Done{Step: s}}
		case errors.Is(err, ErrRan):
			return event{in: decide.Ran{Step: s}}
		case errors.Is(err, ErrBereft):
			d.Log.Error("a pod has lost memory and can't continue", "move", d.plan.ID, "pod", d.plan.Pod.Name, "err", err)
			return event{in: decide.Bereft{Step: s, Why: err.Error()}, err: err}
		}
		d.Log.Warn("a step of a move failed", "move", d.plan.ID, "pod", d.plan.Pod.Name, "step", s, "err", err)
		return event{in: decide.Failed{Step: s, Why: err.Error()}, err: err}
	})
}

func (d *driver) propose(p decide.Propose) {
	d.cancelProposal()
	ctx, cancelProposal := context.WithCancel(d.work)
	d.cancelProposal = cancelProposal
	d.start(func() event {
		defer cancelProposal()
		d.handler.proposing(ctx, p.Command)
		started := time.Now()
		r, err := d.Ledger.Propose(ctx, stamped(p.Command))
		d.recorder.Operation("commit "+string(p.Command.Kind()), started, err)
		if err != nil {
			return event{in: decide.Unknown{Ask: p.Ask}}
		}
		return event{in: decide.Answered{Ask: p.Ask, Result: r}}
	})
}

// stamped adds the current time to a command that needs it.
func stamped(c state.Command) state.Command {
	if r, ok := c.(state.Return); ok && r.Ran {
		r.At = time.Now()
		return r
	}
	if disarm, ok := c.(state.Disarm); ok {
		disarm.At = time.Now()
		return disarm
	}
	return c
}
