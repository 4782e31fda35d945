package agent

import (
	"context"
	"fmt"
	"maps"
	"os"
	"runtime"
	"slices"

	"github.com/drover-mesh/drover/agent/criu"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/pod"
	"github.com/drover-mesh/drover/agent/preflight"
	"github.com/drover-mesh/drover/state"
)

// Facts implements [migrate.Source].
func (s source) Facts(ctx context.Context, p state.Pod) (migrate.Facts, error) {
	status, err := s.runtime.Status(p.UID)
	if err != nil {
		return migrate.Facts{}, err
	}
	if status.Phase != pod.Running {
		return migrate.Facts{}, fmt.Errorf("pod %s is %s: only a running pod can move", p.Name, status.Phase)
	}
	c, err := s.runtime.Checkpoint(p.UID)
	if err != nil {
		return migrate.Facts{}, err
	}
	found, err := s.lookAt(ctx, c, true)
	if err != nil {
		return migrate.Facts{}, err
	}
	detached, err := detachedBytes(c.IPC)
	if err != nil {
		return migrate.Facts{}, err
	}
	facts := migrate.Facts{
		Cgroups:   c.Cgroups,
		Processes: found.Processes, Descriptors: found.Descriptors, MemoryBytes: found.Memory + detached, HugeBytes: found.Huge, ImageBytes: found.Images, SpaceBytes: found.Space,
		ReservedBytes: found.Reserved, LargestBytes: found.Reservation, SharedHugeBytes: found.SharedHuge, HugePool: found.HugePool,
		MaxPID: found.MaxPID, MaxMappings: found.MaxMappings, Watches: found.Watches, IPv6: found.IPv6, Layers: map[state.Digest]int64{},
	}
	features, err := s.features(ctx)
	if err != nil {
		return migrate.Facts{}, err
	}
	facts.Omissions = migrate.Omissions{LockedPages: features.LazyLocked, HugePages: features.SharedHuge, SegmentPages: features.Segments, ForkedPages: features.Forked}
	if facts.Unshares, err = unshares(p, found.Private); err != nil {
		return migrate.Facts{}, err
	}
	if p.Needs.Pinned != "" {
		facts.Refusals = append(facts.Refusals, migrate.Refusal{Node: s.node, Reason: p.Needs.Pinned, Cure: "run it anew on the other node, or give it another kind of volume"})
	}
	facts.Refusals = append(facts.Refusals, s.refusals(found)...)
	if facts.Warnings, err = s.translated(p); err != nil {
		return migrate.Facts{}, err
	}
	facts.Warnings = append(facts.Warnings, withheld(p)...)
	if facts.Host, err = s.hostFacts(ctx); err != nil {
		return migrate.Facts{}, err
	}
	if !found.ShadowStacks {
		facts.Host.CPUFlags = criu.WithoutShadowStacks(facts.Host.CPUFlags)
	}
	if err := s.measure(p, &facts); err != nil {
		return migrate.Facts{}, err
	}
	for _, d := range p.Layers() {
		if facts.Layers[d], err = s.layers.Size(d); err != nil {
			return migrate.Facts{}, err
		}
	}
	return facts, nil
}

// unshares looks for a container whose processes would need more than its limit if each had its memory for itself, as after a lazy restore.
func unshares(p state.Pod, private map[string]int64) (string, error) {
	m, err := pod.ParseManifest(p.Manifest)
	if err != nil {
		return "", err
	}
	for _, c := range p.Containers {
		if limit, has := m.MemoryLimit(c.Name); has && private[c.Name] > limit {
			return fmt.Sprintf("the processes of container %s share memory since they were forked; each for itself they would need %d MiB, and its limit is %d",
				c.Name, private[c.Name]>>20, limit>>20), nil
		}
	}
	return "", nil
}

// translated warns of connections that a move breaks because this host translates their addresses.
func (h *host) translated(p state.Pod) ([]string, error) {
	ends, err := h.router.Translated(p.UID)
	if err != nil || len(ends) == 0 {
		return nil, err
	}
	return []string{fmt.Sprintf("%s translates addresses (NAT) of %d TCP connections of the pod, which will break; one is with %v", h.node, len(ends), ends[0])}, nil
}

// withheld warns of answers that wait for a standby. None is made during a move: both need the pod's freezer, and to know which pages it writes.
func withheld(p state.Pod) []string {
	if !p.CommitsOutput() {
		return nil
	}
	return []string{"the pod has drover.dev/output-commit: its clients get no answer during all of the move, and until its new node has sent a whole standby"}
}

// lookAt lets preflight look at a pod, also at what it has reserved, which only matters before a move begins.
func (h *host) lookAt(ctx context.Context, c pod.Checkpoint, reservations bool) (preflight.Report, error) {
	features, err := h.features(ctx)
	if err != nil {
		return preflight.Report{}, err
	}
	t := preflight.Target{NetNS: c.NetNS, RouteEvents: features.RouteEvents, PagemapScan: features.PagemapScan, Reservations: reservations}
	for _, one := range c.Containers {
		t.Containers = append(t.Containers, preflight.Container{
			Name: one.Name, Init: one.Pid, Cgroups: []string{one.Freezer.Path()}, Mounts: slices.Collect(maps.Keys(one.External)),
		})
	}
	return preflight.Scan(ctx, t)
}

func (h *host) refusals(found preflight.Report) []migrate.Refusal {
	var all []migrate.Refusal
	for _, r := range found.Refusals {
		all = append(all, migrate.Refusal{
			Node: h.node, Container: r.Container, Process: r.Process, PID: r.PID, HostPID: r.HostPID, Others: r.Others, Reason: r.Reason, Cure: r.Cure,
		})
	}
	return all
}

// hostFacts is what programs and CRIU find here.
func (h *host) hostFacts(ctx context.Context) (migrate.HostFacts, error) {
	features, err := h.features(ctx)
	if err != nil {
		return migrate.HostFacts{}, err
	}
	f := migrate.HostFacts{
		Arch: runtime.GOARCH, Kernel: features.KernelRelease, PageSize: os.Getpagesize(), CRIU: features.Version, TimeNS: features.TimeNS,
	}
	if f.CPU, err = criu.DumpCPU(ctx, ""); err != nil {
		return f, err
	}
	if f.CPUFlags, err = criu.CPUFlags(); err != nil {
		return f, err
	}
	f.Runtime, err = h.runtime.Version(ctx)
	return f, err
}

// measure adds up a pod's own files, which may change meanwhile.
func (h *host) measure(p state.Pod, f *migrate.Facts) error {
	trees, err := h.trees(p)
	if err != nil {
		return err
	}
	f.Volumes = map[string]migrate.Usage{}
	for _, t := range trees {
		bytes, files, err := diskUsage(t.dir)
		if err != nil {
			return err
		}
		f.UpperBytes, f.UpperFiles = f.UpperBytes+bytes, f.UpperFiles+files
		for _, name := range p.Needs.Volumes {
			if t.dir == h.namedDir(name) {
				f.Volumes[name] = migrate.Usage{Bytes: bytes, Files: files}
			}
		}
	}
	return nil
}
