package migrate

import (
	"fmt"
	"strings"
	"time"

	"github.com/drover-mesh/drover/agent/internal/preserve"
	"github.com/drover-mesh/drover/agent/migrate/converge"
	"github.com/drover-mesh/drover/agent/migrate/decide"
	"github.com/drover-mesh/drover/internal/kube"
	"github.com/drover-mesh/drover/state"
)

// Mode says how a pod's memory is transferred.
type Mode string

// The modes.
const (
	StopCopy Mode = "stop-copy" // all of it while the pod is frozen
	PreCopy  Mode = "pre-copy"  // in rounds while it runs, then the remaining dirty pages while it is frozen
	PostCopy Mode = "post-copy" // after it has resumed at the target, which fetches missing pages on demand
	Hybrid   Mode = "hybrid"    // rounds first, then the remaining dirty pages as in PostCopy
)

// DefaultMode is used when a move names no mode.
const DefaultMode = PreCopy

// Modes returns all modes.
func Modes() []Mode { return []Mode{StopCopy, PreCopy, PostCopy, Hybrid} }

// Terms are the options of a move, other than its mode. A zero value means the default, or no limit.
type Terms struct {
	OnDivergence converge.Answer `json:"on_divergence,omitempty"`
	Budget       time.Duration   `json:"downtime_budget,omitzero"` // for the transfer while the pod is frozen
	Bandwidth    int64           `json:"bandwidth,omitzero"`       // limit in bytes per second, which also applies while the pod is frozen
	Timeout      time.Duration   `json:"timeout,omitzero"`         // from the start of the move to its point of no return
	Stall        time.Duration   `json:"stall_timeout,omitzero"`   // how long sending may make no progress, before the point of no return
	FilesLast    bool            `json:"files_last,omitempty"`     // send the pod's files only while it is frozen
	Handover     Handover        `json:"handover,omitempty"`
	// Insists says that a mode or a downtime budget was requested explicitly. The move is then refused instead of
	// falling back to stop-copy.
	Insists bool `json:"insists,omitempty"`
	// Accept lists the findings that don't refuse this move, separated by commas.
	Accept string `json:"accept,omitempty"`
	// Restart lets the kubelet at the target restart the containers, whose processes never run there. Preflight clears it unless
	// that avoids a refusal.
	Restart bool `json:"restart,omitempty"`
}

// Accepts reports whether the user has accepted a finding.
func (t Terms) Accepts(f preserve.Finding) bool { return preserve.Accepted(t.Accept).Has(f) }

// Limits returns the limits for the pre-copy rounds.
func (t Terms) Limits() converge.Limits {
	return converge.Limits{Budget: t.Budget, Answer: t.OnDivergence}
}

// Plan is what both ends know about a move from its start.
type Plan struct {
	ID     string    `json:"id"`
	Pod    state.Pod `json:"pod"` // as committed when the move was requested
	Source string    `json:"source"`
	Target string    `json:"target"`
	Mode   Mode      `json:"mode"`
	Terms  Terms     `json:"terms,omitzero"`
	Asked  time.Time `json:"asked,omitzero"` // when the move was requested; zero means now
	// Group is the ID of the group with which the pod moves, or "".
	Group string `json:"group,omitempty"`
	// After is the move that this one retries. Again counts the retries so far.
	After string `json:"after,omitempty"`
	Again int    `json:"again,omitempty"`
	// Omissions and Chunks are copied from the target's [Offer].
	Omissions
	Chunks bool `json:"chunks,omitempty"`
	// Standby names the standby at the target that the memory transfer builds on, or is "" if all memory is sent.
	Standby string `json:"standby,omitempty"`
	// Preserves is the kinds of state that both ends can keep. It is set by preflight.
	Preserves preserve.Set `json:"preserves,omitempty"`
	// Unconfining names the AppArmor profiles of the pod that confine nothing, so the target need not have them. Preflight sets it.
	Unconfining []string `json:"unconfining,omitempty"`
	// Armable is as in [state.Reserve]. Processes is how many the pod had at preflight.
	Armable   bool `json:"armable,omitempty"`
	Processes int  `json:"processes,omitempty"`
	// DryRun asks the target for [Offer.Commit].
	DryRun bool `json:"dry_run,omitempty"`
	// Kubernetes describes the move of a kubelet's pod. It is nil for any other.
	Kubernetes *kube.Move `json:"kubernetes,omitempty"`
}

// Omissions say which kinds of memory, besides private memory, are left out of the images when memory is sent as pages.
// Each needs support from CRIU at both ends.
type Omissions struct {
	SharedPages  bool `json:"shared_pages,omitempty"`  // shared memory, and files in memory
	HugePages    bool `json:"huge_pages,omitempty"`    // with SharedPages: including shared huge pages
	SegmentPages bool `json:"segment_pages,omitempty"` // with SharedPages: including System V segments
	LockedPages  bool `json:"locked_pages,omitempty"`
	ForkedPages  bool `json:"forked_pages,omitempty"` // pages shared with the parent since a fork are only in the parent's images
}

// maxRetries limits how often a move is retried after an agent stops, because the move itself may be what stops it.
const maxRetries = 5

// next returns the plan for a retry of this move.
func (p Plan) next() Plan {
	p.After, p.Again = p.ID, p.Again+1
	p.ID = fmt.Sprintf("%s.%d", first(p.ID), p.Again+1)
	return p
}

// first returns the ID of the original move, given its own ID or that of any retry.
func first(id string) string {
	id, _, _ = strings.Cut(id, ".")
	return id
}

// Begins reports whether this is the move with that ID, or a retry of it.
func (p Plan) Begins(id string) bool { return first(p.ID) == first(id) }

// Epoch returns the pod's epoch after the move is activated.
func (p Plan) Epoch() uint64 { return p.Pod.Epoch + 1 }

// move converts the plan for the state machines.
func (p Plan) move() decide.Move {
	return decide.Move{
		ID: p.ID, Pod: p.Pod.Name, UID: p.Pod.UID, Epoch: p.Epoch(), Source: p.Source, Target: p.Target, Leased: p.Pod.NeedsLease(),
		Group: p.Group, Armable: p.Armable, Memory: p.memory(), Last: p.Again == maxRetries || p.Kubernetes != nil, // its objects may have changed
	}
}

// memory tells the state machines how memory is transferred. A pre-copy that may switch to hybrid counts as post-copy
// too; whether it does switch is known only at the freeze.
func (p Plan) memory() decide.Memory {
	may := p.Mode == PreCopy && p.Terms.OnDivergence == converge.AnswerHybrid
	return decide.Memory{Ahead: p.Mode == PreCopy || p.Mode == Hybrid, Behind: p.Mode == PostCopy || p.Mode == Hybrid || may}
}

// limits returns the limits for the pre-copy rounds.
func (p Plan) limits() converge.Limits {
	l := p.Terms.Limits()
	if p.Mode == Hybrid {
		l.Answer = converge.AnswerHybrid
	}
	return l
}

// Manifest lists what must have arrived before a restore may start.
type Manifest struct {
	Images []File `json:"images"`
	Uppers int    `json:"uppers"`          // generations of the upper layer that were sent
	Pages  *Sum   `json:"pages,omitempty"` // nil if memory is in the images
}

// Sum identifies the pod's pages and their content by a count and an order-independent digest.
type Sum struct {
	Entries uint64    `json:"entries"`
	Digest  [2]uint64 `json:"digest"` // high, low
}

// File is a checkpoint image.
type File struct {
	Name   string       `json:"name"` // a base name
	Size   int64        `json:"size"`
	Digest state.Digest `json:"digest"`
}

// Milestone is progress that the target reports during a take-over. Activated may come at any point, since the mesh
// commits while CRIU restores, and the pod of an armed move does not wait for it.
type Milestone struct {
	Name  string `json:"name"`
	Error string `json:"error,omitempty"` // with Failed: what went wrong
}

// The milestones of a take-over.
const (
	Restored  = "restored"  // the processes exist and wait in CRIU's post-restore hook
	Activated = "activated" // Activate has won: the target owns the pod
	Resumed   = "resumed"   // the pod runs; downtime is over
	Released  = "released"  // the buffered packets have been delivered
	Paged     = "paged"     // the pod has all its memory; reported only for post-copy
	Failed    = "failed"    // the target has given up, and undone what it could
)
