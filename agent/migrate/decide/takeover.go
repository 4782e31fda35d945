package decide

// activate proposes Activate, in parallel with the restore. It does nothing without a lease, because the pod could not
// run here.
func (t *Target) activate() {
	switch {
	case !t.mayRun():
	case t.move.Group != "" && !t.activated:
		t.ask(t.move.verified())
	default:
		t.ask(t.move.activate())
	}
}

// activateWon handles a successful Activate.
func (t *Target) activateWon() {
	if !t.activated {
		t.emit(Tell{Milestone: Activated})
	}
	t.activated, t.won = true, t.mayRun()
	if c := t.conclusion; c != nil {
		t.conclude(c)
	}
	t.join()
}

// join continues once both the restore and the Activate have ended.
func (t *Target) join() {
	switch {
	case t.part != takingOver || t.busy != "" || t.writing != "":
	case t.restoreErr != "" && t.activated:
		t.giveBack(t.restoreErr)
	case t.restoreErr != "" && t.asked == nil && !t.bound:
		t.giveUp(t.restoreErr)
	case !t.mayResume():
	case !t.has(Resume): // after a host crash, this record tells the next agent that the pod may have run
		t.write(Resume)
	default:
		t.do(Resume)
	}
}

// mayResume reports whether everything is restored and no other node can run the pod: its Activate or Arm has won under the current
// lease, and no Return of its own can be pending.
func (t *Target) mayResume() bool {
	early := t.armed && (t.move.Group == "" || t.accompanied)
	return t.restored && (t.won || early) && t.mayRun() && !t.has(Return)
}

// lease handles a change of the lease. An Activate that won under an earlier lease, or without one, does not allow the
// pod to run: another node may have taken it over since.
func (t *Target) lease(valid bool) {
	if !t.move.Leased {
		return
	}
	t.leased, t.won, t.verified = valid, false, false
	t.armed = false
	switch {
	case !valid:
	case t.part == takingOver, t.awaitsActivation():
		t.activate()
	case t.part == receiving && t.has(Ready) && t.writing == "":
		t.arm()
	}
}

// giveUp aborts a move that is not known to be activated.
func (t *Target) giveUp(why string) {
	t.part = aborting
	t.emit(Tell{GaveUp, why})
	t.abort(why)
}

// giveBack returns a pod that this node owns but never ran to the source. The source's frozen copy is still the newest
// state, since the pod has not run anywhere since the freeze. If it may have run, the Return says so.
//
// Once a Return may be pending, no agent may resume the pod here. And nothing that was restored may be alive when the
// source is allowed to run the pod. So the order is: record the Return, cancel the restore, propose the Return.
func (t *Target) giveBack(why string) {
	t.part, t.why = returning, why
	if t.has(Return) {
		t.do(Cancel)
		return
	}
	t.record(Return)
}

// recoverOwned recovers a pod that this node owns, or has taken in an armed move. Unless it has run, it is restored again from the
// images, which are all here.
func (t *Target) recoverOwned(activated bool) {
	t.activated, t.bound, t.verified, t.conclusion = activated, !activated, false, nil
	switch {
	case t.has(Return):
		t.giveBack("taking the pod over had failed")
		if activated {
			return
		}
	case t.restoreErr != "" && !activated:
		t.part = takingOver
	default:
		t.part = takingOver
		t.do(Cancel)
	}
	t.activate()
}
