// Package observe is the contract between outgoing moves and what records them: the history, the metrics and the traces.
package observe

import (
	"time"

	"github.com/drover-mesh/drover/agent/api"
)

// Move is a move that leaves this node. A retry is a move of its own, whose ID is that of the first attempt plus ".N".
type Move struct {
	api.Move
	UID       string // the pod's
	Epoch     uint64 // that the pod gets at the target
	Started   time.Time
	Recovered bool // an earlier agent began it, so it has no events and no report
	Limited   bool // it has a bandwidth limit
}

// Outcome says how a move ended.
type Outcome string

// The outcomes of a move.
const (
	Succeeded   Outcome = "succeeded"
	Refused     Outcome = "refused" // by preflight
	Cancelled   Outcome = "cancelled"
	Failed      Outcome = "failed"
	Interrupted Outcome = "interrupted" // this agent is stopping; the next one ends the move, as a recovered one
)

// Result is the end of a move.
type Result struct {
	Outcome Outcome
	Report  *api.Report // set if it succeeded, unless it was recovered
	Err     *api.Error  // set unless it succeeded
}

// Observer is told of each move that starts.
type Observer interface {
	ObserveMove(Move) Recorder
}

// Recorder is told what happens to one move, one call at a time. The move waits for each call, also while its pod is frozen, so
// a Recorder must not block or do I/O.
type Recorder interface {
	Event(api.Event)
	End(Result)
}

// Memory says how far the transfer of a pod's memory has got.
type Memory struct {
	Unsent   int64   // bytes that the current round has yet to send, before compression
	LinkRate float64 // bytes a second; 0 if it is not known yet
}

// MemoryRecorder is a [Recorder] that is also told about the memory, after each event of the steps that send it.
type MemoryRecorder interface {
	Memory(Memory)
}

// Observers passes each move to all of its elements. It may be empty.
type Observers []Observer

// ObserveMove implements [Observer].
func (all Observers) ObserveMove(m Move) Recorder {
	each := make(recorders, len(all))
	for i, o := range all {
		each[i] = o.ObserveMove(m)
	}
	return each
}

type recorders []Recorder

func (all recorders) Event(e api.Event) {
	for _, r := range all {
		r.Event(e)
	}
}

func (all recorders) Memory(m Memory) {
	for _, r := range all {
		if r, ok := r.(MemoryRecorder); ok {
			r.Memory(m)
		}
	}
}

func (all recorders) End(result Result) {
	for _, r := range all {
		r.End(result)
	}
}
