package migrate

import (
	"errors"
	"fmt"
	"time"

	"github.com/drover-mesh/drover/agent/migrate/converge"
)

// Status is how a step stands.
type Status string

// A step starts, goes on (with bytes), and ends in one of three ways.
const (
	Started Status = "started"
	Going   Status = "going"
	Done    Status = "done"
	Broken  Status = "failed"
	Undone  Status = "undone"
)

// Progress is one thing that happened in a move, for those who watch it.
type Progress struct {
	Step    string
	Node    string // where
	Status  Status
	Elapsed time.Duration // since the step started
	Bytes   int64         // sent by this step so far
	Note    string        // for people

	Round *Round // one has ended
	// Share is what the pod has from now on of the processor time that it used: it was throttled, or with 1 let go. 0: no news.
	Share float64
	Left  int64 // pages that the pod runs without, since they have not arrived
}

// Round is a round of memory that has ended, and what was decided after it.
type Round struct {
	Number int // from 1 on
	Went   converge.Round
	Then   converge.Decision
}

// StepTime is how long a step took.
type StepTime struct {
	Name string
	Took time.Duration
}

// Report is what a successful move took.
type Report struct {
	Plan        Plan
	Steps       []StepTime
	Downtime    time.Duration // from the freeze to the resume, on the source's clock: the way of the news is taken off
	Total       time.Duration
	BytesSent   int64 // to the target, on the wire
	FrozenBytes int64 // of it between freeze and resume

	Rounds      int           // of memory
	Throttled   time.Duration // how long the pod was throttled
	LowestShare float64       // that it had meanwhile of the processor time that it used; 0 if it wasn't throttled
	MemoryBytes int64         // of its pages at the freeze, those of zeros left out; 0 if they weren't counted
	SavedBytes  int64         // that would have crossed besides in the rounds if each page had been sent as it is
	Files       FilesSent
}

// FilesSent is what the pod's own files have cost.
type FilesSent struct {
	Bytes       int64         // sent while it ran
	FrozenBytes int64         // sent while it was frozen
	FrozenTime  time.Duration // from the end of the dump until the target had them; 0 if it never said so
}

// ErrCancelled is why a move failed that somebody has cancelled.
var ErrCancelled = errors.New("it was cancelled")

// ErrStopped is why a step failed whose other end has stopped, or has started again since.
var ErrStopped = errors.New("the agent there stopped")

// Error says at which step a move failed and how the pod is now.
type Error struct {
	Pod, Step, Node string
	Cause           error
	// Settled is what became of the pod: for people.
	Settled string
	// Next begins the move again, which only the stop of an agent has ended; nil if that isn't to be.
	Next *Plan
}

func (e *Error) Error() string {
	return fmt.Sprintf("moving %s failed at step %s on %s: %v; %s", e.Pod, e.Step, e.Node, e.Cause, e.Settled)
}

func (e *Error) Unwrap() error { return e.Cause }
