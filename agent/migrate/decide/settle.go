package decide

import (
	"slices"

	"github.com/drover-mesh/drover/state"
)

// abort proposes to end the move. Only the answer tells whether the Abort came before the target's Activate.
func (s *Source) abort() {
	if !s.has(Reserve) {
		s.finish(Untouched)
		return
	}
	s.part = asking
	s.ask(s.move.abort(s.move.Source, s.mayHave(Handover, Freeze), s.why))
}

// applyResult acts on the answer to an Abort.
func (s *Source) applyResult(r state.Result) {
	s.retry = !s.has(Freeze) && s.move.mayRetry(r)
	if phase(r) == state.Returned {
		s.refusal = r.Migration.Reason
	}
	switch f, later := s.move.atSource(r, s.has(Presync)); f {
	case undecided:
		s.wait(later, phase(r) == state.Reserved)
	case untouched:
		s.finish(Stayed)
	case thawed:
		s.end(Thaw, Stayed)
	case revived:
		s.end(Revive, Revived)
	case retired:
		s.end(Retire, moved(phase(r)))
	case left:
		s.finish(Left)
	}
}

// moved returns the outcome of a move whose pod now belongs to another node.
func moved(at state.MigrationPhase) Outcome {
	if at == state.Done || at == "" {
		return Moved
	}
	return Gone
}

// wait waits for the end of this move, or of the later move that now has the pod.
func (s *Source) wait(later string, recalled bool) {
	s.part, s.later = waiting, later
	if later == "" && (s.seen.over() || targetLost(s.seen.result())) { // the view has already shown the end
		s.abort()
		return
	}
	after := recheckAfter
	if recalled { // nothing runs, and a node that is cut off from the leader gets answers but no view
		s.recallWait = min(max(2*s.recallWait, firstRecallWait), recheckAfter)
		after = s.recallWait
	}
	s.emit(SetTimer{LookOver, after})
}

// end runs the last step. A step that lets the pod run needs a lease. Without one, another node may have taken the pod
// over, so the source waits for a lease and then decides again.
func (s *Source) end(step Step, outcome Outcome) {
	if step != Retire && !s.mayRun() {
		s.part = unleased
		return
	}
	s.part, s.outcome = ending, outcome
	s.do(step)
}

// see handles a change in this node's view. The view may be stale, so it never lets the pod run: it only makes the
// source ask.
func (s *Source) see(in Seen) {
	s.seen = in
	switch {
	case s.part == forward:
		s.advance()
	case s.part != waiting:
	case s.later == "" && (in.over() || targetLost(in.result())), s.later != "" && (in.Pod == nil || in.Pod.Migration != s.later):
		s.abort()
	}
}

// lease handles a change of the lease. An answer obtained under an earlier lease, or without one, does not allow the
// pod to run.
func (s *Source) lease(valid bool) {
	s.leased = valid
	if valid && s.move.Leased && (s.part == unleased || s.part == asking) {
		s.abort()
	}
}

func (s *Source) fired(t Timer) {
	switch {
	case t == AskAgain:
		s.askAgain()
	case t == TryAgain && s.part == ending && s.retryStep != "":
		if s.move.Leased && s.retryStep != Retire { // the lease may have expired
			s.abort()
			return
		}
		s.do(s.retryStep)
	case t == LookOver && s.part == waiting:
		s.abort()
	case t == LookOver && s.part == forward && s.step() == Paging && phase(s.seen.result()).Open():
		s.emit(SetTimer{LookOver, recheckAfter})
	case t == LookOver && s.part == forward && !s.stopped && (s.step() == Paging || s.step() == Retire) && s.idle():
		s.stop("the end of the move was not reported within " + recheckAfter.String())
	case t == Patience && s.part == forward && !s.stopped && !slices.Contains(s.reached, Activated):
		s.stop("the target has not activated the move within " + activateTimeout.String())
	}
}

// finish ends the machine.
func (s *Source) finish(o Outcome) {
	s.part, s.asked = finished, nil
	switch {
	case s.retry:
		s.emit(SetAside{})
	case s.has(Reserve):
		s.emit(RemoveJournal{})
	}
	s.emit(Finish{o, s.at, s.why, s.refusal, s.retry})
}
