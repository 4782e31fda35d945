package decide

import "github.com/drover-mesh/drover/state"

// see handles a change in this node's view. The view may be stale, but a move that has ended stays ended. A pending
// proposal will get its own answer; only a node that was declared lost need not wait for it.
func (t *Target) see(in Seen) {
	t.seen = in
	t.heedRecall()
	switch {
	case t.awaitsGroup() && phase(in.result()) == state.Activated:
		t.activateWon()
	case t.awaitsGroup() && targetLost(in.result()):
		t.resolve(in.result())
	case !in.over() || t.deferred != nil:
	case t.part == receiving, t.part == aborting, t.part == disarmed, (t.part == takingOver || t.awaitsActivation()) && t.asked == nil:
		t.resolve(in.result())
	case in.Migration.Phase == state.FailedOver && (t.part == takingOver || t.part == returning || t.part == running):
		t.resolve(in.result())
	}
}

// resolve acts on a committed answer: it takes the pod over or removes it, as soon as no step is running.
func (t *Target) resolve(r state.Result) {
	if t.deferred == nil && (t.part == takingOver || t.part == returning) {
		t.emit(Tell{GaveUp, t.reason(r)})
	}
	switch {
	case t.busy == "" && t.writing == "":
		t.deferred = nil
		t.applyResult(r)
	case t.deferred == nil && (t.busy == Restore || t.busy == Paging):
		t.emit(Stop{})
		fallthrough
	default:
		t.deferred = &r
	}
}

// reason returns why the pod will not run on this node.
func (t *Target) reason(r state.Result) string {
	switch {
	case t.part == returning:
		return t.why
	case r.Reason == "" && r.Migration != nil: // from the view, not from an answer
		return "the move had already ended: " + r.Migration.Reason
	}
	return "the move had already ended: " + r.Reason
}

func (t *Target) applyResult(r state.Result) {
	switch t.move.atTarget(r, t.mayHave(Resume, Ready)) {
	case undecided:
		t.stillOpen(r)
	case left:
		t.leave(Forget, leftAs(r))
	case discarded:
		t.leave(Discard, t.move.outcomeIfNeverRan(r))
	case destroyed:
		t.leave(Destroy, Gone)
	}
}

func leftAs(r state.Result) Outcome {
	if phase(r) == state.Done {
		return Moved
	}
	return Left
}

// outcomeIfNeverRan returns the outcome for a target that never ran the pod.
func (m Move) outcomeIfNeverRan(r state.Result) Outcome {
	switch {
	case phase(r) == state.Returned:
		return Returned
	case m.pod(r).Node == m.Source:
		return Stayed
	}
	return Gone
}

// leave runs the last step, which removes what is no longer needed.
func (t *Target) leave(s Step, o Outcome) {
	t.part, t.outcome, t.asked = leaving, o, nil
	t.do(s)
}

func (t *Target) fired(timer Timer) {
	switch {
	case timer == AskAgain:
		t.askAgain()
	case timer == TryAgain && t.retryStep == "":
	case timer == TryAgain && (t.retryStep == Resume || t.retryStep == Return): // the record had failed
		t.record(t.retryStep)
	case timer == TryAgain:
		t.do(t.retryStep)
	case timer == LookOver && t.awaitsGroup():
		t.activate()
	case timer == LookOver && t.part == disarmed:
		t.abort("asked by " + t.move.Target)
	case timer == Silence && t.part == receiving && t.writing == "":
		t.part = aborting
		t.abort(t.move.Target + " has not heard from " + t.move.Source + " for " + Abandoned.String())
	}
}

// finish ends the machine.
func (t *Target) finish() {
	t.part = over
	t.emit(RemoveJournal{})
	t.emit(Finish{Outcome: t.outcome, Why: t.why})
}
