package decide

import "github.com/drover-mesh/drover/state"

// A Target decides for the node that the pod moves to. It accepts the pod's data, restores the pod while the mesh
// commits Activate, and resumes it when both are done. Otherwise it gives the pod back, or removes what it has
// received.
type Target struct {
	core
	part      targetState
	recovered bool // an earlier agent started this move
	mayRan    bool // with recovered: the journal says that the pod may have run. After a host crash nothing else can tell
	prepared  bool

	restored   bool
	restoreErr string // why the restore failed, or ""
	activated  bool   // this node owns the pod, or did
	won        bool   // an Activate proposed under the current lease has confirmed that
	verified   bool   // the move's group has been told, under the current lease, that all data is here
	seen       Seen

	arrived     bool          // while Ready was being recorded
	arms        bool          // the source has asked for an Arm
	armed       bool          // an Arm proposed under the current lease has won
	accompanied bool          // no member of its group can still be aborted by a promise
	bound       bool          // an Abort has shown that the move is armed, so only Activate leads on
	conclusion  state.Command // the Complete or Return that waits for the activation

	deferred *state.Result // an answer that interrupts the take-over; acted on when no step is running
	outcome  Outcome
	why      string
}

// targetState is the state of a Target.
type targetState int

const (
	receiving  targetState = iota // accepting data from the source
	aborting                      // its Abort is pending
	recovering                    // the Abort of a restarted agent is pending
	takingOver                    // restoring and activating, in parallel
	returning                     // giving the pod back
	disarmed                      // waiting for the source to end the move
	running                       // the pod runs here
	leaving                       // removing what is no longer needed
	over
)

// NewTarget starts an incoming move that the source has requested and the mesh has reserved.
func NewTarget(m Move) *Target { return &Target{core: core{move: m}} }

// RecoverTarget resumes an incoming move from the steps in an earlier agent's journal. It does not keep the slice.
func RecoverTarget(m Move, journal []Step) *Target {
	t := NewTarget(m)
	t.journal = append([]Step{Prepare}, journal...)
	t.part, t.recovered, t.mayRan = recovering, true, t.mayHave(Resume, Ready)
	return t
}

// Takes reports whether data from the source is accepted: Prepare is done, and the move is neither restoring nor ended.
func (t *Target) Takes() bool {
	return t.part == receiving && t.prepared && (t.writing == "" || t.writing == Ready && !t.arrived) && t.deferred == nil
}

// Ended reports whether no more data will be accepted, because the take-over has started or the move has ended.
func (t *Target) Ended() bool { return t.part != receiving || t.deferred != nil }

// Handle takes the next input and returns what to do. The caller owns the slice.
func (t *Target) Handle(in Input) []Action {
	switch in := in.(type) {
	case Begin:
		t.begin()
	case Recorded:
		t.recordedStep(in.Step)
	case RecordFailed:
		t.recordFailedStep(in.Step, in.Why)
	case Done:
		t.done(in.Step)
	case Failed:
		t.failedStep(in.Step, in.Why)
	case Bereft:
		t.memoryLost(in.Step, in.Why)
	case Ran:
		t.ran(in.Step)
	case Heard:
		t.heard()
	case Arrived:
		if t.Takes() && t.writing == Ready {
			t.arrived = true
		} else if t.Takes() {
			t.write(Restore)
		}
	case Readied:
		t.readied(in.Arm)
	case Accompanied:
		t.accompanied = true
		t.join()
	case Seen:
		t.see(in)
	case Answered:
		t.answered(in)
	case Unknown:
		t.unknown(in.Ask)
	case Lease:
		t.lease(in.Valid)
	case Fired:
		t.fired(in.Timer)
	}
	return t.drain()
}

func (t *Target) begin() {
	switch {
	case t.begun && t.part == receiving && t.has(Prepare) && !t.prepared && t.busy == "":
		t.do(Prepare) // the first attempt failed
	case t.begun:
	case t.recovered: // the Abort doubles as a query: it wins if the move is not activated yet
		t.abort(Stopped(t.move.Target))
	default:
		t.record(Prepare)
	}
	t.begun = true
}

// heard notes that the source is alive.
func (t *Target) heard() {
	if t.part == receiving {
		t.emit(SetTimer{Silence, Abandoned})
	}
}

func (t *Target) recordedStep(s Step) {
	if !t.recorded(s) {
		return
	}
	switch {
	case t.deferred != nil:
		t.resolve(*t.deferred)
	case s == Prepare:
		t.do(Prepare)
		t.heard()
		t.heedRecall()
	case s == Ready && t.arrived:
		t.write(Restore)
	case s == Ready:
		t.arm()
		t.heedRecall()
	case s == Restore:
		t.part = takingOver
		t.do(Restore)
		t.activate()
	case s == Resume:
		t.join()
	case s == Return:
		t.do(Cancel)
	}
}

func (t *Target) recordFailedStep(s Step, why string) {
	switch {
	case !t.recordFailed(s):
	case s == Prepare:
		t.part = over
		t.emit(Finish{Outcome: Untouched, Why: why})
	case t.deferred != nil:
		t.resolve(*t.deferred)
	case s == Restore, s == Ready:
		t.giveUp(why)
	default:
		t.tryAgain(s)
		t.join()
	}
}

func (t *Target) done(s Step) {
	if !t.ended(s) {
		return
	}
	switch s {
	case Prepare:
		t.prepared = true
	case Restore:
		t.restored = true
		t.emit(Tell{Milestone: Restored})
	case Resume:
		t.run()
	case Release:
		t.emit(Tell{Milestone: Released})
	case Paging:
		t.emit(Tell{Milestone: Paged})
	case Discard, Destroy, Forget:
		t.finish()
		return
	}
	t.advance(s)
}

func (t *Target) failedStep(s Step, why string) {
	if !t.ended(s) {
		return
	}
	switch {
	case s == Restore:
		t.restoreErr = why
		if t.mayRan {
			t.restoreErr = "it may have run at " + t.move.Target + " before the host went down, and its changes there are lost: " + why
		}
		t.advance(s)
	case t.deferred != nil && t.part != leaving:
		t.resolve(*t.deferred)
	case s == Resume: // it is unknown whether the pod runs
		t.giveBack(why)
	case s != Prepare: // the source may request Prepare again
		t.tryAgain(s)
	}
}

// advance starts what follows a step.
func (t *Target) advance(s Step) {
	switch {
	case t.deferred != nil && t.part != leaving:
		t.resolve(*t.deferred)
	case s == Restore:
		t.join()
	case s == Cancel && t.part == returning:
		t.conclude(t.move.giveBack(t.why, t.mayRan))
	case s == Cancel:
		t.do(Restore) // already in the journal, since Activate came after it
	case s == Resume:
		t.do(Release)
	case s == Release && t.move.Memory.Behind: // Complete would let the source destroy memory that the pod still needs
		t.do(Paging)
	case s == Release, s == Paging, s == Fail:
		t.conclude(t.move.complete())
	}
}

// memoryLost handles the loss of memory that the pod had not received yet. The pod has run here, so it can't go back to
// an earlier state, and it is not restarted from scratch.
func (t *Target) memoryLost(s Step, why string) {
	switch {
	case s != Paging && s != Release:
		t.failedStep(s, why)
	case !t.ended(s):
	case t.deferred != nil:
		t.resolve(*t.deferred)
	default:
		t.fail(why)
	}
}

// fail stops a pod that this node owns and that can neither continue nor go back.
func (t *Target) fail(why string) {
	t.why = why
	t.emit(Tell{GaveUp, why})
	t.do(Fail)
}

// ran handles a step that found that the pod has run, and so did not destroy it.
func (t *Target) ran(s Step) {
	switch {
	case !t.ended(s):
	case s == Discard: // the committed state says that another node owns it
		t.do(Destroy)
	default:
		t.run()
		t.advance(Resume)
	}
}

func (t *Target) run() {
	t.part = running
	t.emit(Tell{Milestone: Resumed})
}

// answered handles the committed result of a proposal.
func (t *Target) answered(in Answered) {
	repeats := t.unknowns
	command := t.answer(in.Ask)
	if command == nil {
		return
	}
	_, abort := command.(state.Abort)
	_, activate := command.(state.Activate)
	_, verified := command.(state.AdvanceMember)
	_, giveBack := command.(state.Return)
	_, complete := command.(state.Complete)
	_, arm := command.(state.Arm)
	switch r := in.Result; {
	case arm:
		t.armAnswered(r)
	case !abort && !r.OK && r.Migration == nil: // the mesh has forgotten the move; the answer to an Abort tells the rest
		t.abort("asked by " + t.move.Target)
	case activate && r.OK:
		t.activateWon()
	case verified && r.OK && phase(r).Open() && !targetLost(r):
		t.verifiedAnswer(r)
	case complete && r.OK:
		t.leave(Forget, Moved)
	case giveBack && r.OK && phase(r) == state.Activated: // it waits for the pods that share its volumes
		t.asked, t.unknowns = command, repeats
		t.unknown(in.Ask)
	case giveBack && !r.OK && phase(r) == state.Activated: // the source has left the mesh, or one of those pods has run
		t.fail(t.why + "; " + r.Reason)
	default:
		t.resolve(r)
	}
}
