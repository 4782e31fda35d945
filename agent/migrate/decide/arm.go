package decide

import "github.com/drover-mesh/drover/state"

// readied announces the steps of the pause, so that they need no sync.
func (t *Target) readied(arm bool) {
	if t.Takes() && t.move.Armable && !t.has(Ready) && t.writing == "" {
		t.arms = arm
		t.record(Ready)
	}
}

// write records a step of the pause.
func (t *Target) write(s Step) {
	if t.has(Ready) {
		t.note(s)
		return
	}
	t.record(s)
}

// arm proposes Arm if that is wanted and would count.
func (t *Target) arm() {
	if t.arms && t.mayRun() {
		t.ask(state.Arm{Migration: t.move.ID, Node: t.move.Target})
		return
	}
	t.emit(Tell{Milestone: Prepared})
}

// armAnswered lets the move go on either way. Without an Arm the pod waits for Activate.
func (t *Target) armAnswered(r state.Result) {
	t.armed = r.OK && t.mayRun()
	t.emit(Tell{Milestone: Prepared})
}

// abort proposes to end the move. It promises that the pod never runs here unless this node may have taken it. A machine that is not
// receiving never takes it later.
func (t *Target) abort(why string) {
	t.ask(t.move.abort(t.move.Target, t.mayHave(Restore, Ready), why))
}

// heedRecall aborts an armed move that others want ended, if this node has not taken the pod.
func (t *Target) heedRecall() {
	r := t.seen.result()
	if t.part == receiving && t.writing == "" && t.deferred == nil && phase(r) == state.Reserved && (r.Migration.Recalled || targetLost(r)) {
		t.giveUp(r.Migration.Reason)
	}
}

// stillOpen continues a move that an answer has shown to be open.
func (t *Target) stillOpen(r state.Result) {
	switch {
	case phase(r) == state.Activated:
		t.recoverOwned(true)
	case targetLost(r): // what the pod has written here stays until the mesh has recorded it as a copy
		t.part, t.asked = disarmed, nil
		t.emit(SetTimer{LookOver, recheckAfter})
		t.see(t.seen)
	case !r.Migration.Armed: // a restore of the mesh has lost its activation
		t.giveUp("the mesh has forgotten the activation")
	case t.has(Rebooted): // this node can't tell whether the source has even frozen the pod, so it must not activate the move
		t.part = aborting
		t.ask(state.Disarm{Migration: t.move.ID, Node: t.move.Target, Reason: "node " + t.move.Target + " has rebooted"})
	default:
		t.recoverOwned(false)
	}
}

// awaitsActivation reports whether this node has taken the pod, and does not own it yet.
func (t *Target) awaitsActivation() bool {
	return !t.activated && (t.part == takingOver || t.part == running || t.part == returning)
}

// conclude proposes the command that ends the move, once this node owns the pod.
func (t *Target) conclude(c state.Command) {
	if t.conclusion = c; t.activated {
		t.conclusion = nil
		t.ask(c)
	}
}
