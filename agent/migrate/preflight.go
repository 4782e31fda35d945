package migrate

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/drover-mesh/drover/agent/internal/preserve"
	"github.com/drover-mesh/drover/agent/internal/sys/ruleset"
	"github.com/drover-mesh/drover/agent/migrate/decide"
	"github.com/drover-mesh/drover/state"
)

// Facts is what the pod needs of its next host, and what prevents it from leaving this one.
type Facts struct {
	Host     HostFacts `json:"host"` // the current host; the pod's processes may rely on any of its features
	Refusals []Refusal `json:"refusals,omitempty"`
	Warnings []string  `json:"warnings,omitempty"` // about the pod's connections
	// NotKept warns of process state that no move or checkpoint keeps. Older releases don't report it.
	NotKept []string `json:"not_kept,omitempty"`
	// Classed says that Harms and Notes are reported. Older releases have them among the warnings.
	Classed bool            `json:"classed,omitempty"`
	Harms   []preserve.Harm `json:"harms,omitempty"`
	Notes   []string        `json:"notes,omitempty"` // what is not kept, and most programs don't miss
	// Uses is the state that only some nodes can keep. Older releases don't report it.
	Uses []preserve.Use `json:"uses,omitempty"`
	// Ruleset is the pod's own packet filter, for the target to try.
	Ruleset ruleset.Ruleset `json:"ruleset,omitzero"`
	// Numbered has the directories that keep their inode numbers, by name. The value is the device number to keep, or 0.
	Numbered map[string]uint64 `json:"numbered,omitempty"`

	Processes   int   `json:"processes"`
	Threads     int   `json:"threads,omitempty"`
	Sockets     int   `json:"sockets,omitempty"`
	Descriptors int   `json:"descriptors"`
	MemoryBytes int64 `json:"memory_bytes"` // upper bound on the memory in a dump
	HugeBytes   int64 `json:"huge_bytes"`   // the part in huge pages
	ImageBytes  int64 `json:"image_bytes"`  // the part in huge or locked pages; see Imaged
	SpaceBytes  int64 `json:"space_bytes"`  // private address space, used or only reserved
	// ReservedBytes is the most address space that one process has reserved but not used. LargestBytes is the largest
	// single reservation that the kernel would account if it were made writable. Older releases report neither.
	ReservedBytes int64 `json:"reserved_bytes,omitempty"`
	LargestBytes  int64 `json:"largest_bytes,omitempty"`
	UpperBytes    int64 `json:"upper_bytes"` // current size of its writable layers and volumes
	UpperFiles    int64 `json:"upper_files"`
	// Volumes is the part of that in each named volume, by its name in the mesh. Older releases don't report it.
	Volumes map[string]Usage `json:"volumes,omitempty"`
	// Layers holds the compressed size in bytes of each of the pod's image layers.
	Layers map[state.Digest]int64 `json:"layers"`

	// Unshares is why the pod's memory must be restored eagerly, or "". A lazy restore gives each process its own copy
	// of the pages shared since a fork, and there would not be enough memory for that.
	Unshares string `json:"unshares,omitempty"`
	// Omissions are those that the pod's dump could make. SharedPages is not reported here; CRIU is asked when it is
	// needed.
	Omissions
	// SharedHugeBytes is the shared part of HugeBytes.
	SharedHugeBytes int64 `json:"shared_huge_bytes,omitempty"`
	// HugePool maps each huge page size to the bytes that the pod uses or has reserved. Older releases don't report it.
	HugePool map[int64]int64 `json:"huge_pool,omitempty"`
	// Standby names the pod's standby at the target that the memory transfer could build on, or is "".
	Standby string `json:"standby,omitempty"`

	// Cgroups says that the pod's containers see their cgroups.
	Cgroups bool `json:"cgroups,omitempty"`

	MaxPID      int `json:"max_pid"`      // the highest process or thread ID
	MaxMappings int `json:"max_mappings"` // the most mappings in one process
	Watches     int `json:"watches"`      // inotify watches

	// IPv6 says that the pod has IPv6 sockets. Older releases don't report it.
	IPv6 bool `json:"ipv6,omitempty"`

	// Profiles has the AppArmor profiles of the pod's processes, and whether each confines. Older releases don't report it.
	Profiles map[string]bool `json:"profiles,omitempty"`
	// Echoes says that the current host answers probes on the overlay. Older releases don't.
	Echoes bool `json:"echoes,omitempty"`
	// PeerNodes are the other nodes that carry the pod's connections, and that answer the current host's probes.
	PeerNodes []string `json:"peer_nodes,omitempty"`
	// Relayed describes the paths on which a source behind NAT needs a relay, by the other node.
	Relayed map[string]string `json:"relayed,omitempty"`
}

// Imaged returns an upper bound on the bytes of memory that stay in the images even if memory is sent as pages.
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

// profiles returns the names of the AppArmor profiles that confine the pod, or of those that don't.
func (f Facts) profiles(confining bool) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(f.Profiles)), func(name string) bool { return f.Profiles[name] != confining })
}

// Usage is the disk usage of some files.
type Usage struct {
	Bytes int64 `json:"bytes"`
	Files int64 `json:"files"`
}

// HostFacts describes a host as programs and CRIU see it.
type HostFacts struct {
	Arch     string   `json:"arch"`      // as in GOARCH
	CPU      []byte   `json:"cpu"`       // CPU features, in CRIU's format
	CPUFlags []string `json:"cpu_flags"` // the features that programs check for, by their kernel names
	Kernel   string   `json:"kernel"`    // release
	PageSize int      `json:"page_size"` // bytes
	CRIU     [3]int   `json:"criu"`      // version: major, minor, patch
	Runtime  string   `json:"runtime"`   // version of runc
	TimeNS   bool     `json:"time_ns"`   // the kernel has time namespaces
	// Preserves is the kinds of state that its agent and CRIU can keep. It is nil for older releases.
	Preserves preserve.Set `json:"preserves,omitzero"`
}

// Offer is the target's answer to Facts.
type Offer struct {
	Refusals []Refusal      `json:"refusals,omitempty"`
	Warnings []string       `json:"warnings,omitempty"` // what may go wrong later
	Missing  []state.Digest `json:"missing,omitempty"`  // layers that the target lacks
	Note     string         `json:"note,omitempty"`     // for the user: why the target can take the pod
	// Notes has the differences of the target that most programs don't care about.
	Notes []string `json:"notes,omitempty"`
	// Commit is how long the target waits for the mesh's servers, or 0 if it has not measured that.
	Commit time.Duration `json:"commit,omitzero"`
	// Renumbered has those of [Facts.Numbered] that can't keep their device number there.
	Renumbered []string `json:"renumbered,omitempty"`
	// KeepsBirths has those of [Facts.Numbered] in which the target can set birth times.
	KeepsBirths []string `json:"keeps_births,omitempty"`
	// NoPages is why memory can't be sent as pages, or "". All of it is then sent while the pod is frozen.
	NoPages string `json:"no_pages,omitempty"`
	// Omissions are those from the Facts that the target can restore.
	Omissions
	// PagedStandbys says that the target can keep a standby's memory as pages, and update it incrementally.
	PagedStandbys bool `json:"paged_standbys,omitempty"`
	// Chunks says that the target identifies files by this release's digests, and can reuse data that it has under
	// another name.
	Chunks bool `json:"chunks,omitempty"`
	// Cgroups says that containers can see their cgroups at the target.
	Cgroups bool `json:"cgroups,omitempty"`
	// Confines says that the target keeps the pod's AppArmor profiles, and has probed the overlay.
	Confines bool `json:"confines,omitempty"`
	// Restarts says that the target honours [Terms.Restart].
	Restarts bool `json:"restarts,omitempty"`
	// Standby repeats the one from the Facts if the target has its memory and accepts the changes since then.
	Standby string `json:"standby,omitempty"`
	// Preserves is the kinds of state that the target can keep. It is nil for older releases.
	Preserves preserve.Set `json:"preserves,omitzero"`
}

// Refusal is one reason why a pod can't move, and what an operator can do about it.
type Refusal struct {
	Node      string `json:"node"`                // the node that refuses
	Container string `json:"container,omitempty"` // "" if it concerns the whole pod or the node
	Process   string `json:"process,omitempty"`   // the process's name
	PID       int    `json:"pid,omitempty"`       // inside the container
	HostPID   int    `json:"host_pid,omitempty"`  // on the node
	Others    []int  `json:"others,omitempty"`    // PIDs, inside the container, of more processes with the same problem
	Reason    string `json:"reason"`
	Cure      string `json:"cure"`
	Name      string `json:"name,omitempty"` // by which the user can accept it; "" if nothing would work
}

// String formats the refusal as one line.
func (r Refusal) String() string {
	line := r.Reason
	if r.Process != "" {
		line = fmt.Sprintf("%s (pid %d): %s", r.Process, r.PID, line)
	}
	if r.Container != "" {
		line = "container " + r.Container + ": " + line
	}
	if r.Cure != "" {
		line += " (" + strings.ReplaceAll(r.Cure, "\n", "; ") + ")"
	}
	return line
}

// RefusedError means that a pod can't move. Nothing was changed.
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

// ByTarget reports whether all refusals come from the target, so that another target might take the pod.
func (e *RefusedError) ByTarget() bool {
	return !slices.ContainsFunc(e.Refusals, func(r Refusal) bool { return r.Node != e.Target })
}

// Summary says how many refusals there are.
func (e *RefusedError) Summary() string {
	if len(e.Refusals) == 1 {
		return "one problem prevents the move"
	}
	return fmt.Sprintf("%d problems prevent the move", len(e.Refusals))
}

// Preflight is the result of a dry run of a move.
type Preflight struct {
	Plan  Plan // with the mode that the move would use
	Facts Facts
	Offer Offer
	Took  time.Duration
}

// LookAhead asks both ends whether a move is possible, and changes nothing. A refusal is not an error.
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
			Node: p.Target, Reason: "its drover is older, and can't mount the pod's cgroup in its containers", Cure: "upgrade it first",
		})
	}
	if !offer.Confines && len(facts.profiles(true)) > 0 { // not among the offer's refusals, which would also prevent a standby
		facts.Refusals = append(facts.Refusals, Refusal{
			Node: p.Target, Reason: "its drover is older, and would remove the pod's AppArmor profile", Cure: "upgrade it first",
		})
	}
	if !offer.Confines && p.Kubernetes != nil && len(p.Kubernetes.Isolated) > 0 {
		offer.Refusals = append(offer.Refusals, Refusal{
			Node: p.Target, Reason: "its drover is older, and would not enforce the pod's NetworkPolicies", Cure: "upgrade it first",
		})
	} else if !offer.Confines && p.Kubernetes != nil {
		offer.Warnings = append(offer.Warnings, p.Target+" enforces no NetworkPolicy for the pod until its drover is upgraded")
	}
	if facts.Echoes && !offer.Confines {
		offer.Notes = append(offer.Notes, "pod traffic to "+p.Target+" was not tested, because its drover is older")
	}
	ahead := Preflight{Plan: p, Facts: facts, Offer: offer, Took: time.Since(begun)}
	lost, refusals := ahead.judgeFacts()
	ahead.Offer.Warnings, ahead.Offer.Refusals = slices.Concat(offer.Warnings, lost), slices.Concat(offer.Refusals, refusals)
	if p.Mode != StopCopy && offer.NoPages != "" {
		ahead.withoutPages()
	}
	err = ahead.checkBudgets(ctx, s)
	return ahead, err
}

// withoutPages falls back to stop-copy, or refuses the move if the user asked for something that stop-copy would not
// honour.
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
		Cure: "fix that, or keep the pod frozen until all of its memory is sent: --mode stop-copy",
	})
}

// Refusals returns the refusals of both ends. The caller owns the slice.
func (p Preflight) Refusals() []Refusal { return slices.Concat(p.Facts.Refusals, p.Offer.Refusals) }

// Warnings returns the warnings of both ends. The caller owns the slice.
func (p Preflight) Warnings() []string {
	return slices.Concat(p.Facts.NotKept, p.Facts.Warnings, p.Offer.Warnings)
}

// Notes returns the findings of both ends that most programs don't care about, each as one line.
func (p Preflight) Notes() []string {
	notes := slices.Concat(p.Facts.Notes, p.Offer.Notes)
	for i := range notes {
		notes[i] = oneLine(notes[i])
	}
	return notes
}

// MissingBytes returns the compressed size of the layers that the target lacks.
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
	d.checked, d.offer = ahead, ahead.Offer
	d.notes = d.offer.Note
	d.warn(ahead.Warnings()...)
	if ahead.Plan.Mode != d.plan.Mode {
		d.choose(ahead.Plan.Mode)
	}
	d.plan.Omissions = Omissions{}
	if d.plan.Mode != StopCopy {
		d.plan.Omissions = d.offer.Omissions
	}
	d.plan.Processes = ahead.Facts.Processes
	d.plan.Chunks, d.plan.Terms.Restart = d.offer.Chunks, ahead.Plan.Terms.Restart
	d.plan.Preserves = ahead.Facts.Host.Preserves.Intersect(d.offer.Preserves)
	d.plan.Standby, d.plan.Unconfining = "", ahead.Facts.profiles(false)
	if d.plan.memory().Ahead { // otherwise the pod would be frozen while its memory is compared
		d.plan.Standby = d.offer.Standby
	}
	return nil
}

// choose switches to another mode than the one requested.
func (d *Departure) choose(m Mode) {
	d.plan.Mode = m
	d.driver.post(event{in: decide.Chosen{Memory: d.plan.memory()}, mode: m})
}
