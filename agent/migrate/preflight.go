package migrate

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/drover-mesh/drover/agent/migrate/decide"
	"github.com/drover-mesh/drover/state"
)

// Facts is what the pod needs of its next host, and what keeps it from leaving this one.
type Facts struct {
	Host     HostFacts `json:"host"` // that it runs on now: its processes may have found all of this
	Refusals []Refusal `json:"refusals,omitempty"`
	Warnings []string  `json:"warnings,omitempty"` // what won't be as before

	Processes   int   `json:"processes"`
	Descriptors int   `json:"descriptors"`
	MemoryBytes int64 `json:"memory_bytes"` // that a dump would hold, at most
	HugeBytes   int64 `json:"huge_bytes"`   // of them in huge pages
	ImageBytes  int64 `json:"image_bytes"`  // of them in huge or locked pages: see Imaged
	SpaceBytes  int64 `json:"space_bytes"`  // of private address space, used or only reserved
	// ReservedBytes are those of them that the process with most of them has only reserved, and LargestBytes are in one piece, which the kernel
	// would count if it were made writable. A node with an older release says neither.
	ReservedBytes int64 `json:"reserved_bytes,omitempty"`
	LargestBytes  int64 `json:"largest_bytes,omitempty"`
	UpperBytes    int64 `json:"upper_bytes"` // in its writable layers and volumes now
	UpperFiles    int64 `json:"upper_files"`
	// Volumes is how much of those is in each named volume, by its name in the mesh. A node with an older release doesn't say.
	Volumes map[string]Usage `json:"volumes,omitempty"`
	// Layers are the sizes of the layers that it stands on, packed, in bytes.
	Layers map[state.Digest]int64 `json:"layers"`

	// Unshares is why the pod's memory has to be restored at once, "" if it needn't be: what processes share since a fork they have each for
	// themselves if they get it later, and then there is too little.
	Unshares string `json:"unshares,omitempty"`
	// Omissions are those that its dump could make. SharedPages isn't said, but asked of CRIU when it is due.
	Omissions
	// SharedHugeBytes are those of HugeBytes that are shared.
	SharedHugeBytes int64 `json:"shared_huge_bytes,omitempty"`
	// HugePool is how many bytes of huge pages it uses or has only reserved, by the size of those. A node with an older release doesn't say.
	HugePool map[int64]int64 `json:"huge_pool,omitempty"`
	// Standby is the pod's at the target, whose memory that of the move could continue; "" if there is none.
	Standby string `json:"standby,omitempty"`

	// Cgroups says that the pod's containers see their control groups.
	Cgroups bool `json:"cgroups,omitempty"`

	MaxPID      int `json:"max_pid"`      // the highest id of a process or a thread
	MaxMappings int `json:"max_mappings"` // the most mappings of one process
	Watches     int `json:"watches"`      // of inotify

	// IPv6 says that the pod has sockets of IPv6. A node with an older release doesn't say.
	IPv6 bool `json:"ipv6,omitempty"`
}

// Imaged is how many bytes of the memory are in images even if it crosses as pages, at most.
func (f Facts) Imaged(o Omissions) int64 {
	bytes := min(f.ImageBytes, f.MemoryBytes)
	if o.LockedPages {
		bytes = f.HugeBytes
	}
	if o.HugePages {
		bytes -= f.SharedHugeBytes
	}
	return bytes
}

// Usage is what files take of a disk.
type Usage struct {
	Bytes int64 `json:"bytes"`
	Files int64 `json:"files"`
}

// HostFacts is what programs, and CRIU, find at a host.
type HostFacts struct {
	Arch     string   `json:"arch"`      // as in GOARCH
	CPU      []byte   `json:"cpu"`       // its features, as CRIU notes them
	CPUFlags []string `json:"cpu_flags"` // those that programs look for, as the kernel names them
	Kernel   string   `json:"kernel"`    // release
	PageSize int      `json:"page_size"` // bytes
	CRIU     [3]int   `json:"criu"`      // version: major, minor, patch
	Runtime  string   `json:"runtime"`   // version of runc
	TimeNS   bool     `json:"time_ns"`   // the kernel has time namespaces
}

// Offer is the target's answer to Facts.
type Offer struct {
	Refusals []Refusal      `json:"refusals,omitempty"`
	Warnings []string       `json:"warnings,omitempty"` // what may go wrong later
	Missing  []state.Digest `json:"missing,omitempty"`  // layers that the target lacks
	Note     string         `json:"note,omitempty"`     // for people: why it can take the pod
	// NoPages is why memory can't be sent as pages: all of it goes while the pod is frozen. "" if it can.
	NoPages string `json:"no_pages,omitempty"`
	// Omissions are those of the facts that the target can restore with.
	Omissions
	// PagedStandbys says that standbys may have their memory as pages, and bring of it what has changed.
	PagedStandbys bool `json:"paged_standbys,omitempty"`
	// Chunks says that it knows files by the digests of this release, and takes what it has of one under another name from there.
	Chunks bool `json:"chunks,omitempty"`
	// Cgroups says that containers can see their control groups at the target.
	Cgroups bool `json:"cgroups,omitempty"`
	// Standby is that of the facts if the target has its memory, and takes what has changed since.
	Standby string `json:"standby,omitempty"`
}

// Refusal is one reason why a pod can't move, and what an operator can do about it.
type Refusal struct {
	Node      string `json:"node"`                // that says so
	Container string `json:"container,omitempty"` // "" if it is of the whole pod or of the node
	Process   string `json:"process,omitempty"`   // its name
	PID       int    `json:"pid,omitempty"`       // as the container counts
	HostPID   int    `json:"host_pid,omitempty"`  // as the node counts
	Others    []int  `json:"others,omitempty"`    // more processes of the container of which the same is true, as it counts
	Reason    string `json:"reason"`
	Cure      string `json:"cure"`
}

// String is the refusal in a line.
func (r Refusal) String() string {
	line := r.Reason
	if r.Process != "" {
		line = fmt.Sprintf("%s (pid %d): %s", r.Process, r.PID, line)
	}
	if r.Container != "" {
		line = "container " + r.Container + ": " + line
	}
	if r.Cure != "" {
		line += " (" + r.Cure + ")"
	}
	return line
}

// RefusedError says that a pod can't move. Nothing was changed.
type RefusedError struct {
	Target   string
	Refusals []Refusal
}

func (e *RefusedError) Error() string {
	lines := make([]string, len(e.Refusals))
	for i, r := range e.Refusals {
		lines[i] = r.Node + ": " + r.String()
	}
	return fmt.Sprintf("the pod can't move to %s: %s", e.Target, strings.Join(lines, "; "))
}

// ByTarget says that nothing of the pod itself keeps it: another target may take it.
func (e *RefusedError) ByTarget() bool {
	return !slices.ContainsFunc(e.Refusals, func(r Refusal) bool { return r.Node != e.Target })
}

// Summary says how much there is against the move.
func (e *RefusedError) Summary() string {
	if len(e.Refusals) == 1 {
		return "one thing keeps it from moving"
	}
	return fmt.Sprintf("%d things keep it from moving", len(e.Refusals))
}

// Preflight is what a move would be.
type Preflight struct {
	Plan  Plan // with the mode that it would have
	Facts Facts
	Offer Offer
	Took  time.Duration
}

// LookAhead asks both ends whether a move can be, and changes nothing. That it can't is no error.
func LookAhead(ctx context.Context, p Plan, s Source, t Target) (Preflight, error) {
	begun := time.Now()
	facts, err := s.Facts(ctx, p.Pod)
	if err != nil {
		return Preflight{}, err
	}
	offer, err := t.Preflight(ctx, p, facts)
	if err != nil {
		return Preflight{}, err
	}
	if facts.Cgroups && !offer.Cgroups {
		offer.Refusals = append(offer.Refusals, Refusal{
			Node: p.Target, Reason: "its drover is older, and can't show the pod its control group", Cure: "upgrade it first",
		})
	}
	ahead := Preflight{Plan: p, Facts: facts, Offer: offer, Took: time.Since(begun)}
	if p.Mode != StopCopy && offer.NoPages != "" {
		ahead.withoutPages()
	}
	return ahead, nil
}

// withoutPages has the pod stand still for all of its memory, unless somebody has asked for what that would not keep.
func (p *Preflight) withoutPages() {
	if !p.Plan.Terms.Insists {
		p.Plan.Mode = StopCopy
		return
	}
	node := p.Plan.Target
	if p.Facts.Unshares != "" { // no other target would do better
		node = p.Plan.Source
	}
	p.Offer.Refusals = append(p.Offer.Refusals, Refusal{
		Node: node, Reason: fmt.Sprintf("it can't move by %s: %s", p.Plan.Mode, p.Offer.NoPages),
		Cure: "mend that, or let it stand still until all of its memory has crossed: --mode stop-copy",
	})
}

// Refusals are all reasons against the move, of both ends. The slice is the caller's.
func (p Preflight) Refusals() []Refusal { return slices.Concat(p.Facts.Refusals, p.Offer.Refusals) }

// Warnings is what may go wrong after the move, as both ends say. The slice is the caller's.
func (p Preflight) Warnings() []string { return slices.Concat(p.Facts.Warnings, p.Offer.Warnings) }

// MissingBytes is the packed size of the layers that the target lacks.
func (p Preflight) MissingBytes() int64 {
	var n int64
	for _, d := range p.Offer.Missing {
		n += p.Facts.Layers[d]
	}
	return n
}

// preflight is the first step of a move.
func (d *Departure) preflight(ctx context.Context) error {
	ahead, err := LookAhead(ctx, d.plan, d.source, d.target)
	if err != nil {
		return err
	}
	if refusals := ahead.Refusals(); len(refusals) > 0 {
		return &RefusedError{Target: d.plan.Target, Refusals: refusals}
	}
	d.warming = begin(ctx, func(ctx context.Context) (any, error) { return nil, d.warm(ctx) })
	d.offer = ahead.Offer
	d.notes = strings.Join(append([]string{d.offer.Note}, ahead.Warnings()...), "; ")
	if ahead.Plan.Mode != d.plan.Mode {
		d.choose(ahead.Plan.Mode)
	}
	d.plan.Omissions = Omissions{}
	if d.plan.Mode != StopCopy {
		d.plan.Omissions = d.offer.Omissions
	}
	d.plan.Chunks = d.offer.Chunks
	d.plan.Standby = ""
	if d.plan.memory().Ahead { // else the pod would stand still while its memory is compared
		d.plan.Standby = d.offer.Standby
	}
	return nil
}

// choose has memory cross otherwise than was asked for.
func (d *Departure) choose(m Mode) {
	d.plan.Mode = m
	d.driver.tell(event{in: decide.Chosen{Memory: d.plan.memory()}, mode: m})
}
