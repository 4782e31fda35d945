package state

import (
	"fmt"
	"time"
)

// A MigrationPhase is the state of a migration with respect to ownership:
//
//	Reserved -> Activated -> Done | Returned | FailedOver
//	Reserved -> Aborted
//	Reserved -> FailedOver, if it was armed
type MigrationPhase string

// The phases of a migration.
const (
	// Reserved: the source owns the pod. It may freeze it, and thaws it only after a successful Abort. Once it has handed
	// the pod over, the target of an armed migration may run it.
	Reserved MigrationPhase = "Reserved"
	// Activated: the target owns the pod and may resume it. The source keeps its frozen copy.
	Activated MigrationPhase = "Activated"
	// Done: the pod runs at the target. The source may destroy its copy.
	Done MigrationPhase = "Done"
	// Returned: the target gave the pod back without having resumed it. The source owns it again.
	Returned MigrationPhase = "Returned"
	// FailedOver: the target was lost. The source owns the pod again and resumes its frozen copy, unless it was lost too (see
	// [Pod.Origin]). Nothing left on the target may run.
	FailedOver MigrationPhase = "FailedOver"
	// Aborted: the source still owns the pod. If the source was lost, another node restarts the pod instead (see [Pod.Origin] and
	// [Pod.Continues]).
	Aborted MigrationPhase = "Aborted"
)

// Open reports whether the migration is still in progress.
func (p MigrationPhase) Open() bool { return p == Reserved || p == Activated }

// A Migration is the record that Activate and Abort compare and swap.
type Migration struct {
	ID string `json:"id"`
	// Pod and UID identify the pod that moves.
	Pod    string `json:"pod"`
	UID    string `json:"uid"`
	Source string `json:"source"`
	Target string `json:"target"`
	// Epoch is the epoch that Activate gives the pod.
	Epoch uint64         `json:"epoch"`
	Phase MigrationPhase `json:"phase"`
	// Group is the ID of the [Group] that decides this migration, or "".
	Group string `json:"group,omitempty"`
	// Armable is as in [Reserve]. Armed means that [Arm] has won.
	Armable bool `json:"armable,omitempty"`
	Armed   bool `json:"armed,omitempty"`
	// Recalled means that somebody wants the armed migration aborted, and only its target can tell whether that is safe.
	Recalled bool `json:"recalled,omitempty"`
	// TargetLost is the time of its [Disarm], or zero.
	TargetLost time.Time `json:"targetLost,omitzero"`
	// Returning is a [Return] that waits for those of [View.MovingWith], or nil. It must not be modified.
	Returning *Return `json:"returning,omitempty"`
	// NoReturn means that one of those has completed, so that the shared volumes on the source are stale.
	NoReturn bool `json:"noReturn,omitempty"`
	// Drain means that the source was cordoned when the migration began, see [Pod.DrainedFrom].
	Drain bool `json:"drain,omitempty"`
	// Reason tells the user why the migration was aborted, returned or failed over.
	Reason string `json:"reason,omitempty"`
	// Warnings tells the user what the migration does not keep, one warning per line. See [RecordWarnings].
	Warnings string `json:"warnings,omitempty"`
}

// String names the migration for messages: "migration m-1 from ams to fra".
func (g Migration) String() string {
	if g.Target == "" { // aborted before it was reserved, see [Abort]
		return fmt.Sprintf("migration %s from %s", g.ID, g.Source)
	}
	return fmt.Sprintf("migration %s from %s to %s", g.ID, g.Source, g.Target)
}

// maxReason is the longest reason that is stored, in bytes.
const maxReason = 1024

// FinishedMigrations is how many of the latest finished migrations are kept.
const FinishedMigrations = 100
