package decide

import (
	"time"

	"github.com/drover-mesh/drover/state"
)

// An Action is something that a state machine asks its driver to do.
type Action interface{ action() }

type (
	// Record writes a step to the journal and syncs it. The first Record of a move creates the journal.
	Record struct{ Step Step }
	// Note is Record without the sync, for a step in the pause of an [Move.Armable] move. It must outlast the agent, but not the host.
	Note struct{ Step Step }
	// Do starts a step.
	Do struct{ Step Step }
	// Stop asks the running step to end soon. The step still ends with [Done] or [Failed].
	Stop struct{}
	// Propose proposes a command to the mesh. The machine has no clock, so the driver adds the time to a Disarm, and to the Return of a
	// pod that may have run.
	Propose struct {
		Ask     uint64 // increases with each proposal of a machine
		Command state.Command
	}
	// Tell reports a milestone to the source, if the source is listening.
	Tell struct {
		Milestone Milestone
		Why       string // set with [GaveUp]
	}
	// SetTimer requests a [Fired] after a delay. It replaces an earlier timer of the same name.
	SetTimer struct {
		Timer Timer
		After time.Duration
	}
	// RemoveJournal deletes the journal, because the move has no work left. A target is not finished until it is
	// deleted.
	RemoveJournal struct{}
	// SetAside closes the journal but keeps the plan, so that this agent or the next can retry the move.
	SetAside struct{}
	// Finish is the last action of a machine.
	Finish struct {
		Outcome Outcome
		Step    Step   // the step at which a source gave up, or ""
		Why     string // why it gave up
		Refusal string // why the target gave the pod back, or ""
		Again   bool   // the move is to be retried as a new move; see [SetAside]
	}
)

func (Record) action()        {}
func (Note) action()          {}
func (Do) action()            {}
func (Stop) action()          {}
func (Propose) action()       {}
func (Tell) action()          {}
func (SetTimer) action()      {}
func (RemoveJournal) action() {}
func (SetAside) action()      {}
func (Finish) action()        {}

// A Timer names one of the timers that a machine sets.
type Timer string

// The timers.
const (
	AskAgain Timer = "ask again" // repeat a proposal whose outcome is unknown
	TryAgain Timer = "try again" // retry a failed step that must succeed
	LookOver Timer = "look over" // check whether the move ended without this node noticing
	Patience Timer = "patience"  // how long a source waits for the target to activate
	Silence  Timer = "silence"   // how long a target waits to hear from the source
)

// Timer durations.
const (
	minBackOff = 50 * time.Millisecond // first back-off of AskAgain and TryAgain; it doubles each time
	maxBackOff = 2 * time.Second
	// recheckAfter is how long a node relies on its view to show the end of a move. The mesh may forget the move before
	// the view has shown it.
	recheckAfter = time.Minute
	// firstRecallWait is when a source asks again whether its target has heeded a recall. It doubles each time.
	firstRecallWait = 500 * time.Millisecond
	// activateTimeout is how long the pod stays frozen while the target has not reported that it activated the move.
	activateTimeout = time.Minute
	// Abandoned is how long a source may be silent before the target aborts the move.
	Abandoned = 10 * time.Minute
)

// An Outcome is how a move ended for one of its nodes.
type Outcome string

// The outcomes.
const (
	// Untouched: nothing was proposed to the mesh, and nothing changed.
	Untouched Outcome = "untouched"
	// Moved: the pod runs at the target.
	Moved Outcome = "moved"
	// Stayed: the pod continues at the source, unchanged.
	Stayed Outcome = "stayed"
	// Returned: the target owned the pod and gave it back without running it.
	Returned Outcome = "returned"
	// Revived: the target was declared lost. The source's frozen copy resumes, without anything that happened since the
	// freeze.
	Revived Outcome = "revived"
	// Gone: another node now owns the pod. Nothing of it is left here.
	Gone Outcome = "gone"
	// Left: the local copy belongs to a later epoch, and was left alone.
	Left Outcome = "left"
)
