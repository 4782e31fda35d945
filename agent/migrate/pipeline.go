package migrate

import (
	"context"

	"github.com/drover-mesh/drover/agent/migrate/decide"
)

// step is a row of the pipeline.
type step struct {
	decide.Step
	// do must be idempotent. When it fails, what it created must remain for the undo to remove. It is nil if the target
	// runs the step and the source waits for its milestone.
	do func(*Departure, context.Context) error
}

// pipeline lists the steps of a move in order. The source runs each when decide.Source says so. A failure before the
// mesh has activated the move ends in an Abort; after activate that is no longer possible.
//
// A winning Abort is undone by one idempotent operation at each end: Source.Thaw and Destination.Discard. So a
// restarted agent need not know how far the steps had got.
func pipeline() []step {
	return []step{
		{decide.Preflight, (*Departure).preflight},
		{decide.Reserve, (*Departure).prepare}, // undo: the record is aborted; the target discards
		{decide.Presync, (*Departure).presync}, // undo: the target discards
		{decide.Precopy, (*Departure).precopy}, // undo: the source thaws, which also ends tracking and throttling
		{decide.Freeze, (*Departure).freeze},   // undo: the source thaws
		{decide.Final, (*Departure).final},     // undo: the source thaws, the target discards
		{decide.Restore, nil},                  // undo: the target kills what it restored
		{decide.Activate, nil},                 // the point of no return
		{decide.Release, nil},
		{decide.Paging, nil},
		{decide.Retire, (*Departure).retire},
	}
}
