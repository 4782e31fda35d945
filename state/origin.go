package state

import "time"

// A FailoverPolicy says what happens to a pod when its node is lost.
type FailoverPolicy string

// The policies.
const (
	// FailoverNone: the pod waits for its node, and keeps running during a partition.
	FailoverNone FailoverPolicy = ""
	// FailoverRestart: the pod starts on another node, from the newest complete state in the mesh, or else from its image. It
	// runs only while its node holds a lease.
	FailoverRestart FailoverPolicy = "restart"
	// FailoverStandby: the pod resumes from its standby, on the node that stores it. It never restarts from its image.
	FailoverStandby FailoverPolicy = "standby"
)

// An Origin records how a pod's current incarnation began, if the pod was restarted with a loss of state. It must not be
// modified.
//
// A node's copy of the pod belongs to this incarnation only if [Pod.Continues] says so. Any other copy must never run, and is
// removed before this incarnation starts.
type Origin struct {
	// Epoch is this incarnation's first epoch. All epochs of earlier incarnations are lower.
	Epoch uint64 `json:"epoch"`
	// From is the node that was lost, or that lost the pod's data.
	From string     `json:"from"`
	Kind OriginKind `json:"kind"`
	// Move is the migration whose frozen copy the pod resumed from, for OriginFrozen.
	Move string `json:"move,omitempty"`
	// Checkpoint is the checkpoint that the pod resumed from, for OriginCheckpoint and OriginStandby. Taken is its time.
	Checkpoint string    `json:"checkpoint,omitempty"`
	Taken      time.Time `json:"taken,omitzero"`
	// At is when the restart was decided, on the proposer's clock.
	At time.Time `json:"at"`
	// Reason tells the user why the pod was restarted.
	Reason string `json:"reason,omitempty"`
	// Lost tells the user what the pod lost.
	Lost string `json:"lost"`
}

// An OriginKind says what an incarnation started from.
type OriginKind string

// The kinds of origins.
const (
	// OriginImage: from the pod's images, with empty volumes.
	OriginImage OriginKind = "image"
	// OriginFrozen: from the frozen copy on the source of a migration. Its TCP connections are closed, because their peers have
	// seen data that the copy doesn't remember.
	OriginFrozen OriginKind = "frozen"
	// OriginCheckpoint: from the memory and files in a checkpoint on its node. Its TCP connections are closed too.
	OriginCheckpoint OriginKind = "checkpoint"
	// OriginStandby: like OriginCheckpoint, but from the standby on another node, after its own node was lost.
	OriginStandby OriginKind = "standby"
)

// Continues reports whether a node's copy of the pod belongs to the current incarnation. epoch is the epoch in which the node
// last ran or froze that copy.
func (p Pod) Continues(epoch uint64) bool {
	switch {
	case p.Origin == nil || epoch >= p.Origin.Epoch:
		return true
	case p.Origin.Kind == OriginFrozen:
		return epoch+2 == p.Origin.Epoch // the source's copy from before Activate, see [AbortAndFailover]
	}
	return false
}
