package decide

import "github.com/drover-mesh/drover/state"

// verified takes the place of Activate for a member of a group. The last member's report activates them all.
func (m Move) verified() state.Command {
	return state.AdvanceMember{Migration: m.ID, Node: m.Target, Stage: state.MemberVerified}
}

// verifiedAnswer handles the answer to that report while the move is open.
func (t *Target) verifiedAnswer(r state.Result) {
	if phase(r) == state.Activated {
		t.activateWon()
		return
	}
	t.verified = t.mayRun()
	t.emit(SetTimer{LookOver, recheckAfter})
	t.see(t.seen) // the view may be ahead of the answer
	t.join()
}

// awaitsGroup reports whether only the other members are missing. The view then suffices to learn of the activation, which saves
// a commit: the report was answered under the current lease, so nobody can have taken the pod from this node since.
func (t *Target) awaitsGroup() bool {
	return t.verified && t.awaitsActivation() && t.asked == nil && t.deferred == nil
}
