package state

import (
	"cmp"
	"time"

	"github.com/drover-mesh/drover/state/internal/table"
)

// maxPermits is how many unused permits the mesh keeps.
const maxPermits = 4096

// A PermitAction is what a permit allows.
type PermitAction string

// The actions, each of which allows one command.
const (
	PermitCreate  PermitAction = "create"  // [CreatePod]
	PermitMove    PermitAction = "move"    // [Reserve]
	PermitRestore PermitAction = "restore" // [RestorePod]
)

// A Permit lets a plain node of a strict mesh propose a command that a server has asked it for. That command uses it up. A permit to
// move lasts until [Activate] instead, so that a restarted agent can try again.
type Permit struct {
	Action PermitAction `json:"action"`
	Pod    string       `json:"pod"`
	Node   string       `json:"node"`
	// UID and Epoch are those of the pod to move or restore.
	UID   string `json:"uid,omitempty"`
	Epoch uint64 `json:"epoch,omitempty"`
	// To is the node or site to move to, or "" for any.
	To string `json:"to,omitempty"`
	// Manifest is a digest of the manifest of the pod to create, with all that follows from it. Object is its version.
	Manifest Digest        `json:"manifest,omitempty"`
	Object   ObjectVersion `json:"object,omitzero"`
	// Checkpoint is the one to restore.
	Checkpoint string    `json:"checkpoint,omitempty"`
	Expires    time.Time `json:"expires"`
}

// key includes the target, so that a second request to move a pod does not void the first.
func (p Permit) key() string { return string(p.Action) + "/" + p.Pod + "/" + p.To }

// Permit returns the node's permit for an action on a pod, unless it has expired.
func (v View) Permit(node string, action PermitAction, pod string, now time.Time) (Permit, bool) {
	return v.permit(Permit{Action: action, Pod: pod, Node: node}, now)
}

// MayMove reports whether a pod's owner has a permit to move it to a node or site, or anywhere if to is "".
func (v View) MayMove(pod Pod, to string, now time.Time) bool {
	p, ok := v.permit(Permit{Action: PermitMove, Pod: pod.Name, Node: pod.Node, To: to}, now)
	return ok && p.UID == pod.UID && p.Epoch == pod.Epoch
}

func (v View) permit(want Permit, now time.Time) (Permit, bool) {
	if p, ok := table.Get(v.t.permits, want.key()); ok && p.Node == want.Node && now.Before(p.Expires) {
		return p, true
	}
	return Permit{}, false
}

// GrantPermit records a permit in place of the one for the same action, pod and target, and removes those that have expired.
type GrantPermit struct {
	Permit Permit `json:"permit"`
	// At is the proposer's time.
	At time.Time `json:"at"`
}

// Kind implements [Command].
func (GrantPermit) Kind() Kind { return KindGrantPermit }

func (GrantPermit) requires() (FeatureLevel, string) { return SetTrust{}.requires() }

func (c GrantPermit) apply(m *Machine) Result {
	p := c.Permit
	if reason := p.refusal(m); reason != "" {
		return refused("%s", reason)
	}
	kept := m.t.permits
	for key, old := range table.All(kept) {
		if !c.At.Before(old.Expires) {
			table.Remove(&kept, key)
		}
	}
	p.Expires = canonicalTime(p.Expires)
	if table.Put(&kept, p.key(), p); table.Len(kept) > maxPermits {
		return refused("plain nodes have yet to start or move %d pods", maxPermits).withHint("try again later")
	}
	m.t.permits = kept
	return Result{OK: true}
}

func (p Permit) refusal(m *Machine) string {
	switch {
	case !table.Has(m.t.nodes, p.Node):
		return unknownNode(p.Node)
	case !encodable(p.Expires):
		return "the permit does not expire within the years 0 to 9999"
	}
	return cmp.Or(checkName("name of the pod", p.Pod), checkName("node or site", cmp.Or(p.To, p.Node)),
		checkName("name of the checkpoint", cmp.Or(p.Checkpoint, p.Pod)))
}

// usePermit removes a pod's permits for an action that has been done.
func (m *Machine) usePermit(action PermitAction, pod string) {
	for key, p := range table.All(m.t.permits) {
		if p.Action == action && p.Pod == pod {
			table.Remove(&m.t.permits, key)
		}
	}
}

// believedCapacity returns the capacity to record for a node that reports n. More capacity attracts pods, so in a strict mesh that
// of a plain node grows only while it is cordoned. A refusal would stop an agent whose new kernel leaves a little more memory.
func (m *Machine) believedCapacity(n Node) Resources {
	before, known := table.Get(m.t.nodes, n.Name)
	if !m.t.strict || !known || n.Server || before.Cordoned {
		return n.Capacity
	}
	lower := func(was, is int64) int64 { return cmp.Or(min(was, is), was) } // 0 means unknown
	return Resources{CPU: lower(before.Capacity.CPU, n.Capacity.CPU), Memory: lower(before.Capacity.Memory, n.Capacity.Memory)}
}
