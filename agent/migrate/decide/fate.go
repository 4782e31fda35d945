package decide

import "github.com/drover-mesh/drover/state"

// disposition is what a node must do with its copy of the pod, according to the committed state.
type disposition int

const (
	undecided disposition = iota // the move is still open, so nobody may touch the copy; or the target owns the pod
	left                         // the copy belongs to a later epoch

	untouched // the source never froze the pod, even briefly, and never throttled it
	thawed    // the source owns the pod, and it has not run anywhere since the freeze
	revived   // the source owns the pod, but it may have run elsewhere since
	retired   // another node owns the pod

	discarded // the target does not own the pod, and never ran it
	destroyed // another node owns the pod, and it may have run at the target
)

// atSource derives the disposition of the source's copy from a committed answer. With undecided it also returns the
// later move that must end first, or "" if that is this move.
func (m Move) atSource(r state.Result, touched bool) (f disposition, later string) {
	switch pod := m.pod(r); {
	case phase(r).Open():
		return undecided, ""
	case phase(r) == state.Aborted && !touched:
		return untouched, ""
	case pod.Migration != "" && pod.Migration != m.ID: // the local copy may belong to that move
		return undecided, pod.Migration
	case m.mayThaw(r):
		return thawed, ""
	case m.mayRevive(r):
		return revived, ""
	case m.mayRetire(r):
		return retired, ""
	}
	return left, ""
}

// mayThaw reports whether the source's Abort or the target's Return has won, and the pod is still in the resulting
// epoch.
func (m Move) mayThaw(r state.Result) bool {
	pod := m.pod(r)
	switch phase(r) {
	case state.Aborted:
		return pod.Node == m.Source && pod.Epoch == m.Epoch-1
	case state.Returned, "": // "" is a forgotten move: only a Return gives the frozen copy this epoch
		return pod.Node == m.Source && pod.Epoch == m.Epoch+1 && !m.mayRevive(r)
	}
	return false
}

// mayRetry reports whether the move can be retried: it ended only because an agent stopped, and the pod has not moved.
func (m Move) mayRetry(r state.Result) bool {
	return !m.Last && m.Group == "" && phase(r) == state.Aborted && m.mayThaw(r) &&
		(r.Migration.Reason == Stopped(m.Source) || r.Migration.Reason == Stopped(m.Target))
}

// mayRevive reports whether the target was declared lost, and the pod's current epoch starts from the source's frozen
// copy.
func (m Move) mayRevive(r state.Result) bool {
	pod := m.pod(r)
	o := pod.Origin
	return pod.Node == m.Source && o != nil && o.Kind == state.OriginFrozen && o.Move == m.ID && o.Epoch == pod.Epoch
}

// mayRetire reports whether the move is over and another node owns the pod. While the move is open, the frozen copy may
// still be needed.
func (m Move) mayRetire(r state.Result) bool { return !phase(r).Open() && m.pod(r).Node != m.Source }

// atTarget derives the disposition of the target's copy from a committed answer. mayRan says that the pod may have run
// there. A target that gives the pod back knows that it has not; one that was declared lost may not know.
func (m Move) atTarget(r state.Result, mayRan bool) disposition {
	switch at := phase(r); {
	case at.Open():
		return undecided
	case at == state.Done, m.pod(r).Node == m.Target:
		return left
	case mayRan && (at == state.FailedOver || at == ""):
		return destroyed
	}
	return discarded
}
