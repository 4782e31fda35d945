package decide

import "github.com/drover-mesh/drover/state"

// An Input is an event that a machine handles.
type Input interface{ input() }

type (
	// Begin is the first input. A target gets it again when the source repeats its request.
	Begin struct{}

	// Chosen changes how memory is transferred from what the source was first told. It comes before the end of
	// [Preflight], which makes that choice.
	Chosen struct{ Memory Memory }

	// Recorded says that a step is in the journal, on disk.
	Recorded struct{ Step Step }
	// RecordFailed says that a step could not be recorded.
	RecordFailed struct {
		Step Step
		Why  string
	}

	// Done says that a step succeeded.
	Done struct{ Step Step }
	// Failed says that a step did not complete. It may succeed if it is repeated.
	Failed struct {
		Step Step
		Why  string
	}
	// Bereft ends [Release] or [Paging]: memory that the pod still needs is permanently lost.
	Bereft struct {
		Step Step
		Why  string
	}
	// Ran ends [Cancel] or [Discard]: the pod has run on this node, and was left alone.
	Ran struct{ Step Step }

	// Answered is the result of a proposal. It was committed, whether or not it is OK.
	Answered struct {
		Ask    uint64 // from the [Propose]
		Result state.Result
	}
	// Unknown says that the outcome of a proposal is unknown: it may be applied later, or never.
	Unknown struct{ Ask uint64 }

	// Seen holds the move and its pod from this node's view of the committed state; either is nil if absent. The view
	// may be arbitrarily stale. The driver sends Seen when it changes.
	Seen struct {
		Migration *state.Migration
		Pod       *state.Pod
	}

	// Lease says whether this node holds a lease, with a fence that covers this pod. The driver must report every new
	// lease, even if it did not report the end of the previous one, and must do so before the machine sees any other
	// change of the pod. A move that is not Leased does not need this input.
	Lease struct{ Valid bool }

	// Fired says that a timer from [SetTimer] has expired.
	Fired struct{ Timer Timer }

	// Cancelled asks a source to abort the move, if it still can.
	Cancelled struct{ Why string }
	// Reached tells a source that the target has reached a milestone.
	Reached struct{ Milestone Milestone }
	// Lost tells a source that no more milestones will come: the target gave up, or can't be reached.
	Lost struct{ Why string }

	// Heard tells a target that the source is alive.
	Heard struct{}
	// Readied tells the target of an [Move.Armable] move that the source is about to freeze the pod. With Arm, it asks the mesh
	// now, so that the pod need not wait for it later.
	Readied struct{ Arm bool }
	// Accompanied tells a target that all members of its group have recorded Restore on this node.
	Accompanied struct{}
	// Arrived says that the target has all of the pod's data, with the digests that the source sent.
	Arrived struct{}
)

func (Begin) input()        {}
func (Chosen) input()       {}
func (Recorded) input()     {}
func (RecordFailed) input() {}
func (Done) input()         {}
func (Failed) input()       {}
func (Bereft) input()       {}
func (Ran) input()          {}
func (Answered) input()     {}
func (Unknown) input()      {}
func (Seen) input()         {}
func (Lease) input()        {}
func (Fired) input()        {}
func (Cancelled) input()    {}
func (Reached) input()      {}
func (Lost) input()         {}
func (Heard) input()        {}
func (Readied) input()      {}
func (Accompanied) input()  {}
func (Arrived) input()      {}

// result converts the view to the form of an answer.
func (s Seen) result() state.Result { return state.Result{Migration: s.Migration, Pod: s.Pod} }

// over reports whether the view shows that the move has ended.
func (s Seen) over() bool { return s.Migration != nil && !s.Migration.Phase.Open() }

// targetLost reports whether a move is open, and only its source can end it. See [state.Disarm].
func targetLost(r state.Result) bool {
	return phase(r) == state.Reserved && !r.Migration.TargetLost.IsZero()
}
