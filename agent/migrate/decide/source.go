package decide

import (
	"slices"
	"time"

	"github.com/drover-mesh/drover/state"
)

// A Source decides for the node that the pod leaves. It follows the [Pipeline] until something fails. Then its Abort
// races with the target's Activate, and the winner determines who owns the pod.
type Source struct {
	core
	part    part
	stage   int // index into the pipeline
	reached []Milestone
	seen    Seen

	stopped bool // the move must end early
	at      Step // with stopped: the step it had reached
	why     string

	refusal string // why the target gave the pod back
	later   string // with waiting: another open move of the pod, which must end first
	outcome Outcome
	retry   bool // the move will be retried as a new move

	recallWait time.Duration // how long it last waited for its target to heed a recall
}

// sourceState is the state of a Source.
type part int

const (
	forward  part = iota // following the pipeline
	asking               // its Abort is pending
	waiting              // the target decides now: waiting for the end of the move
	unleased             // it may resume the pod once it has a lease
	ending               // the frozen copy is being thawed, revived or retired
	finished
)

// NewSource starts a move.
func NewSource(m Move) *Source { return &Source{core: core{move: m}} }

// RecoverSource resumes a move from the steps in an earlier agent's journal. It does not keep the slice. That agent
// proposed nothing to the mesh before the journal existed.
func RecoverSource(m Move, journal []Step) *Source {
	s := NewSource(m)
	s.journal = append([]Step{Reserve}, journal...)
	s.stopped, s.why = true, Stopped(m.Source)
	return s
}

// Handle takes the next input and returns what to do. The caller owns the slice.
func (s *Source) Handle(in Input) []Action {
	switch in := in.(type) {
	case Begin:
		s.begin()
	case Chosen:
		if s.step() == Preflight && !s.stopped {
			s.move.Memory = in.Memory
		}
	case Recorded:
		s.recordedStep(in.Step)
	case RecordFailed:
		if s.recordFailed(in.Step) {
			s.fail(in.Why)
		}
	case Done:
		s.done(in.Step)
	case Failed:
		s.failedStep(in.Step, in.Why)
	case Cancelled:
		s.giveUp(in.Why)
	case Reached:
		s.reached = append(s.reached, in.Milestone)
		s.advance()
	case Lost:
		s.giveUp(in.Why)
	case Seen:
		s.see(in)
	case Answered:
		s.answered(in)
	case Unknown:
		s.unknown(in.Ask)
	case Lease:
		s.lease(in.Valid)
	case Fired:
		s.fired(in.Timer)
	}
	return s.drain()
}

func (s *Source) begin() {
	switch {
	case s.begun:
	case s.stopped: // recovered
		s.abort()
	default:
		s.do(Preflight)
	}
	s.begun = true
}

func (s *Source) step() Step       { return Pipeline()[s.stage].Step }
func (s *Source) until() Milestone { return Pipeline()[s.stage].Until }

// idle reports whether no record, step or proposal is pending.
func (s *Source) idle() bool { return s.writing == "" && s.busy == "" && s.asked == nil }

// enter starts the next step of the pipeline that applies to this move.
func (s *Source) enter() {
	for s.stage++; !Pipeline()[s.stage].appliesTo(s.move.Memory); s.stage++ {
	}
	s.record(s.step())
	if s.step() == Restore {
		s.emit(SetTimer{Patience, activateTimeout})
	}
}

func (s *Source) recordedStep(step Step) {
	switch {
	case !s.recorded(step):
	case s.stopped:
		s.abort()
	case step == Reserve:
		s.ask(s.move.reserve())
	case step == Retire:
		s.emit(SetTimer{LookOver, recheckAfter})
		s.advance()
	case s.until() != "":
		s.advance()
	default:
		s.do(step)
	}
}

func (s *Source) done(step Step) {
	switch {
	case !s.ended(step):
	case s.part == ending:
		s.finish(s.outcome)
	case s.stopped:
		s.abort()
	case step == Final && s.move.Armable:
		s.note(Handover)
	default:
		s.enter()
	}
}

func (s *Source) failedStep(step Step, why string) {
	switch {
	case !s.ended(step):
	case s.part == ending:
		s.tryAgain(step)
	default:
		s.fail(why)
	}
}

// advance moves past a step of the target's once the target has reported it, and retires the frozen copy once the pod
// runs.
func (s *Source) advance() {
	r := s.seen.result()
	switch {
	case s.part != forward || s.stopped:
	case s.step() == Retire && s.idle() && phase(r) == state.Done && s.move.mayRetire(r):
		s.end(Retire, Moved)
	case s.step() == Paging && s.idle() && phase(r) == state.Done: // the target's report was lost
		s.enter()
	case s.seen.over() && phase(r) != state.Done, targetLost(r):
		s.stop("the move was ended: " + s.seen.Migration.Reason)
	case s.idle() && s.until() != "" && slices.Contains(s.reached, s.until()):
		s.enter()
	}
}

// answered handles the committed result of a proposal.
func (s *Source) answered(in Answered) {
	switch s.answer(in.Ask).(type) {
	case state.Reserve:
		if !in.Result.OK {
			s.fail(in.Result.Reason)
			return
		}
		s.do(Reserve)
	case state.Abort:
		s.applyResult(in.Result)
	}
}

// fail aborts the move, if that is still possible, because a step failed.
func (s *Source) fail(why string) {
	if !s.stopped {
		s.stopped, s.at, s.why = true, s.step(), why
	}
	s.abort()
}

// stop aborts the move, if that is still possible, as soon as the running step has ended.
func (s *Source) stop(why string) {
	s.stopped, s.at, s.why = true, s.step(), why
	switch {
	case s.busy != "":
		s.emit(Stop{})
	case s.writing == "":
		s.abort()
	}
}

// giveUp aborts the move because it was cancelled or the target is unreachable. The last step can't be undone. Neither
// can Paging, since the pod already runs: the link may come back, and the mesh says when the frozen copy is no longer
// needed.
func (s *Source) giveUp(why string) {
	switch {
	case s.part != forward || s.stopped || s.step() == Retire:
	case s.step() == Paging:
		s.emit(SetTimer{LookOver, recheckAfter})
	default:
		s.stop(why)
	}
}
