package migrate

import (
	"fmt"
	"strings"
	"time"

	"github.com/drover-mesh/drover/agent/migrate/converge"
	"github.com/drover-mesh/drover/agent/migrate/decide"
	"github.com/drover-mesh/drover/state"
)

// Mode says how a pod's memory crosses.
type Mode string

// The modes.
const (
	StopCopy Mode = "stop-copy" // all of it while the pod is frozen
	PreCopy  Mode = "pre-copy"  // in rounds while it runs, and what it has written since the last while it is frozen
	PostCopy Mode = "post-copy" // after it has been resumed at the target, which asks for what it lacks
	Hybrid   Mode = "hybrid"    // rounds first; what has been written since the last as PostCopy
)

// DefaultMode is that of a move for which nobody has named one.
const DefaultMode = PreCopy

// Modes are all modes.
func Modes() []Mode { return []Mode{StopCopy, PreCopy, PostCopy, Hybrid} }

// Terms are what was asked for of a move besides its mode. Zero values are defaults, or no limit.
type Terms struct {
	OnDivergence converge.Answer `json:"on_divergence,omitempty"`
	Budget       time.Duration   `json:"downtime_budget,omitzero"` // for the transfer under the freeze
	Bandwidth    int64           `json:"bandwidth,omitzero"`       // bytes a second that it sends at most, also under the freeze
	Timeout      time.Duration   `json:"timeout,omitzero"`         // from the start of the move to its point of no return
	Stall        time.Duration   `json:"stall_timeout,omitzero"`   // in which something was to be sent and nothing got through, until then
	FilesLast    bool            `json:"files_last,omitempty"`     // the pod's own files are sent under the freeze alone
	// Insists says that a mode or a bound of the downtime was named: the move is refused rather than made by stop-copy instead.
	Insists bool `json:"insists,omitempty"`
}

// Limits are what the rounds go by.
func (t Terms) Limits() converge.Limits {
	return converge.Limits{Budget: t.Budget, Answer: t.OnDivergence}
}

// Plan is what both ends know of a move from its start.
type Plan struct {
	ID     string    `json:"id"`
	Pod    state.Pod `json:"pod"` // as committed when the move was asked for
	Source string    `json:"source"`
	Target string    `json:"target"`
	Mode   Mode      `json:"mode"`
	Terms  Terms     `json:"terms,omitzero"`
	Asked  time.Time `json:"asked,omitzero"` // for; now if it is zero
	// After is the move that this one begins again, and Again how often that was done before.
	After string `json:"after,omitempty"`
	Again int    `json:"again,omitempty"`
	// Omissions and Chunks are those of the target's [Offer].
	Omissions
	Chunks bool `json:"chunks,omitempty"`
	// Standby is the one at the target that the pod's memory continues, "" if all of it crosses.
	Standby string `json:"standby,omitempty"`
}

// Omissions say what images may lack beside private memory, when memory crosses as pages. Each takes a CRIU that can do it, at both ends.
type Omissions struct {
	SharedPages  bool `json:"shared_pages,omitempty"`  // memory that processes share, and files in memory
	HugePages    bool `json:"huge_pages,omitempty"`    // with SharedPages: also if it has huge pages
	SegmentPages bool `json:"segment_pages,omitempty"` // with SharedPages: also System V segments
	LockedPages  bool `json:"locked_pages,omitempty"`
	ForkedPages  bool `json:"forked_pages,omitempty"` // what a process shares with its parent is in the images of that alone
}

// mostAgain bounds how often a move is begun again whose agents stop: it may be what stops them.
const mostAgain = 5

// next is the move that begins this one again.
func (p Plan) next() Plan {
	p.After, p.Again = p.ID, p.Again+1
	p.ID = fmt.Sprintf("%s.%d", first(p.ID), p.Again+1)
	return p
}

// first is the move that another one begins again, maybe not for the first time, or is.
func first(id string) string {
	id, _, _ = strings.Cut(id, ".")
	return id
}

// Begins says whether the move is that one, or begins it again.
func (p Plan) Begins(id string) bool { return first(p.ID) == first(id) }

// Epoch is the pod's epoch once the move is activated.
func (p Plan) Epoch() uint64 { return p.Pod.Epoch + 1 }

// move is what the machines know of it.
func (p Plan) move() decide.Move {
	return decide.Move{
		ID: p.ID, Pod: p.Pod.Name, UID: p.Pod.UID, Epoch: p.Epoch(), Source: p.Source, Target: p.Target, Leased: p.Pod.NeedsLease(),
		Memory: p.memory(), Last: p.Again == mostAgain,
	}
}

// memory is what the machines know of how it crosses. Whether any is left behind by a pre-copy that may do so is seen at its freeze.
func (p Plan) memory() decide.Memory {
	may := p.Mode == PreCopy && p.Terms.OnDivergence == converge.AnswerHybrid
	return decide.Memory{Ahead: p.Mode == PreCopy || p.Mode == Hybrid, Behind: p.Mode == PostCopy || p.Mode == Hybrid || may}
}

// limits are what the rounds go by.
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

// Sum says which pages the pod has, and what they hold: their number, and a digest of all of them that has no order.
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

// Milestone is something that the target reached while it took over. Restored and Activated come in either
// order, since the mesh agrees while CRIU restores.
type Milestone struct {
	Name  string `json:"name"`
	Error string `json:"error,omitempty"` // with Failed: what went wrong
}

// The milestones of a take-over.
const (
	Restored  = "restored"  // the processes exist and wait in CRIU's post-restore hook
	Activated = "activated" // the mesh has agreed: the target owns the pod
	Resumed   = "resumed"   // the pod runs; downtime is over
	Released  = "released"  // held packets have been let go to it
	Paged     = "paged"     // it has all its memory: told of moves that leave some behind
	Failed    = "failed"    // the target has given up, and undone what it could
)
