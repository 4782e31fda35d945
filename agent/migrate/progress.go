package migrate

import (
	"errors"
	"fmt"
	"time"

	"github.com/drover-mesh/drover/agent/migrate/converge"
)

// Status is the state of a step.
type Status string

// A step starts, reports progress, and ends in one of three ways.
const (
	Started Status = "started"
	Going   Status = "going"
	Done    Status = "done"
	Broken  Status = "failed"
	Undone  Status = "undone"
)

// Progress is one event of a move, for those who watch it.
type Progress struct {
	Step    string
	Node    string // where the step runs
	Status  Status
	Elapsed time.Duration // since the step started
	Bytes   int64         // sent by this step so far
	Note    string        // for the user
	// Warnings has those that a finished step has found, one per line. They are also the end of Note.
	Warnings string

	Round *Round // set when a round has ended
	// Share is the fraction of its former CPU usage that the pod is allowed from now on. 1 means that the throttle was
	// removed, and 0 that nothing changed.
	Share float64
	Left  int64 // pages that the running pod has not received yet

	Memory *MemoryProgress // set while memory is being sent, up to the end of the step final
}

// MemoryProgress says how far the transfer of a pod's memory has got.
type MemoryProgress struct {
	Unsent   int64   // bytes that the current round has yet to send, before compression
	LinkRate float64 // bytes a second; 0 if it is not known yet
}

// Round is a completed pre-copy round, and the decision taken after it.
type Round struct {
	Number int // starts at 1
	Went   converge.Round
	Then   converge.Decision
}

// StepTime is how long a step took.
type StepTime struct {
	Name string
	Took time.Duration
}

// Report holds the measurements of a successful move.
type Report struct {
	Plan        Plan
	Handover    Handover // early or committed
	Steps       []StepTime
	Downtime    time.Duration // from freeze to resume, on the source's clock, minus half a round trip
	Total       time.Duration
	BytesSent   int64 // to the target, on the wire
	FrozenBytes int64 // the part sent between freeze and resume

	Rounds      int           // pre-copy rounds
	Throttled   time.Duration // how long the pod was throttled
	LowestShare float64       // the smallest Progress.Share; 0 if the pod wasn't throttled
	MemoryBytes int64         // size of its non-zero pages at the freeze; 0 if they weren't counted
	SavedBytes  int64         // what the rounds saved compared with sending each page raw
	Files       FilesSent
	Warnings    []string // what the move has not kept
	Notes       []string // see [Preflight.Notes]
	Closing     int      // connections that the pod had closed, and that the source finishes
}

// FilesSent is the cost of transferring the pod's own files.
type FilesSent struct {
	Bytes       int64         // sent while it ran
	FrozenBytes int64         // sent while it was frozen
	FrozenTime  time.Duration // from the end of the dump until the target had them; 0 if it never confirmed
}

// ErrCancelled means that a move was cancelled.
var ErrCancelled = errors.New("it was cancelled")

// ErrStopped means that the agent at the other end has stopped or restarted.
var ErrStopped = errors.New("the agent there stopped")

// Error says at which step a move failed, and what state the pod is in now.
type Error struct {
	Pod, Step, Node string
	Cause           error
	// Settled tells the user what happened to the pod.
	Settled string
	// Next is the plan for a retry, if the move ended only because an agent stopped. Otherwise it is nil.
	Next *Plan
}

func (e *Error) Error() string {
	return fmt.Sprintf("moving %s failed at step %s on %s: %v; %s", e.Pod, e.Step, e.Node, e.Cause, e.Settled)
}

func (e *Error) Unwrap() error { return e.Cause }
