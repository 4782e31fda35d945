// Package annotation names the annotations that drover reads and writes on Kubernetes objects. It has no dependencies, so that
// the runtime wrapper and the CNI plugin stay small.
package annotation

// RuntimeClass names both the RuntimeClass that makes a pod movable and its handler in containerd.
const RuntimeClass = "drover"

// Annotations that users set.
const (
	// AcceptFrom, on a Namespace, lists the other clusters whose pods may move into it, separated by commas.
	AcceptFrom = "drover.dev/accept-from"
	// Replicas, with the value "managed" on a workload, lets drover change its replicas when a pod moves between clusters.
	Replicas = "drover.dev/replicas"
	// NetworkPolicy, on a Namespace, lets pods move although a policy would not hold. With [BestEffort] drover still enforces what it
	// can, and with [Ignore] nothing.
	NetworkPolicy = "drover.dev/network-policy"
	// OnEviction, on a Pod, is "migrate" or "migrate-or-evict".
	OnEviction = "drover.dev/on-eviction"
)

// Move is set by drover on a Pod that it creates for a move, to the ID of that move. The runtime wrapper never starts such a pod
// from its images unless the agent has recorded that the move is complete. Anyone who can create pods can set it, so it grants nothing.
const Move = "drover.dev/move"

// ReplacedBy is set by drover on a Pod just before a move deletes it to reuse its name, to the ID of that move.
const ReplacedBy = "drover.dev/replaced-by"

// Cordoned is set by drover on a Node that it has cordoned, so that it lifts no other cordon.
const Cordoned = "drover.dev/cordoned"

// Values of [NetworkPolicy].
const (
	BestEffort = "best-effort"
	Ignore     = "ignore"
)
