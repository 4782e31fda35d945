package source

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"runtime"
	"slices"

	"github.com/drover-mesh/drover/agent/criu"
	"github.com/drover-mesh/drover/agent/internal/custody/sleepstore"
	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/driver/process"
	"github.com/drover-mesh/drover/agent/internal/network/nat"
	"github.com/drover-mesh/drover/agent/internal/pipeline/confine"
	"github.com/drover-mesh/drover/agent/internal/preserve"
	"github.com/drover-mesh/drover/agent/internal/sys/disk"
	"github.com/drover-mesh/drover/agent/internal/transfer/memsync"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/preflight"
	"github.com/drover-mesh/drover/state"
)

// Facts implements [migrate.Source].
func (s *Source) Facts(ctx context.Context, p state.Pod) (migrate.Facts, error) {
	facts, err := s.facts(ctx, p, preflight.Target{Reservations: true}) // reserved address space matters only before a move starts
	if err == nil {
		facts.Echoes, facts.Relayed = true, nat.Relayed(ctx, s.Paths)
		facts.Profiles, err = confine.InUse("/proc", process.IDs(s.Driver, p), confine.Profiles)
	}
	if err == nil {
		facts.PeerNodes, err = s.reachedPeers(ctx, p)
	}
	if why := cmp.Or(s.Sharing.CheckLeftBehind(p), s.Sharing.CheckDescriptors(p)); why != nil {
		facts.Refusals = append(facts.Refusals, migrate.Refusal{Node: s.Node.Name, Reason: why.Error(), Cure: "try again when one of the pods has stopped"})
	}
	return facts, err
}

// CheckpointFacts is Facts for a checkpoint or a standby. It does not wait to see if a connection that this node keeps persists.
func (s *Source) CheckpointFacts(ctx context.Context, p state.Pod) (migrate.Facts, error) {
	if err := s.Sharing.CheckSoleWriter(p); err != nil {
		return migrate.Facts{}, err
	}
	features, err := s.Node.Features(ctx)
	if err != nil {
		return migrate.Facts{}, err
	}
	facts, err := s.facts(ctx, p, preflight.Target{Reservations: true, Kept: preserve.Supported(features.HasPatch), WarnAtOnce: true})
	if !p.CommitsOutput() { // a restore ends the connections with other hosts anyway
		facts.Uses = slices.DeleteFunc(facts.Uses, func(u preserve.Use) bool { return u.Kind == preserve.AcceptQueues })
	}
	return facts, err
}

func (s *Source) facts(ctx context.Context, p state.Pod, options preflight.Target) (migrate.Facts, error) {
	status, err := s.Driver.Status(p.UID)
	if err != nil {
		return migrate.Facts{}, err
	}
	if (sleepstore.Store{Node: s.Node}).Has(p.UID) {
		return migrate.Facts{}, fmt.Errorf("pod %s is asleep: run drover pod wake %[1]s", p.Name)
	}
	if status.Phase != driver.Running {
		return migrate.Facts{}, fmt.Errorf("pod %s is not running: its phase is %s%s", p.Name, status.Phase, s.Sharing.StopHint(p))
	}
	c, err := s.Driver.Layout(p.UID)
	if err != nil {
		return migrate.Facts{}, err
	}
	found, err := s.scan(ctx, c, options)
	if err != nil {
		return migrate.Facts{}, err
	}
	detached, err := memsync.DetachedBytes(c.IPC)
	if err != nil {
		return migrate.Facts{}, err
	}
	facts := migrate.Facts{
		Cgroups: c.SeesCgroups, Uses: found.Uses, NotKept: found.Warnings, Classed: true, Harms: found.Harms, Notes: slices.Concat(found.Notes, s.kernelNotes(found)),
		Processes: found.Processes, Threads: found.Threads, Sockets: found.Sockets,
		Descriptors: found.Descriptors, MemoryBytes: found.Memory + detached, HugeBytes: found.Huge,
		ImageBytes: found.Images, SpaceBytes: found.Space,
		ReservedBytes: found.Reserved, LargestBytes: found.Reservation, SharedHugeBytes: found.SharedHuge, HugePool: found.HugePool,
		MaxPID: found.MaxPID, MaxMappings: found.MaxMappings, Watches: found.Watches, IPv6: found.IPv6, Ruleset: found.Ruleset, Layers: map[state.Digest]int64{},
	}
	features, err := s.Node.Features(ctx)
	if err != nil {
		return migrate.Facts{}, err
	}
	facts.Omissions = migrate.Omissions{
		LockedPages: features.LazyLocked, HugePages: features.SharedHuge, SegmentPages: features.Segments, ForkedPages: features.Forked,
	}
	if facts.Unshares, err = s.exceedsLimitUnshared(p, found.Private); err != nil {
		return migrate.Facts{}, err
	}
	facts.Refusals = append(pinned(s.Node.Name, p), s.refusals(found)...)
	closing, err := s.Packets.ClosingUses(p)
	if err != nil {
		return migrate.Facts{}, err
	}
	remapped, err := s.Flows.Uses(p)
	if err != nil {
		return migrate.Facts{}, err
	}
	facts.Uses = slices.Concat(facts.Uses, closing, remapped)
	if facts.Warnings, err = s.natWarnings(p); err != nil {
		return migrate.Facts{}, err
	}
	facts.Warnings = slices.Concat(facts.Warnings, outputCommitWarnings(p))
	if err := s.addFileFacts(ctx, p, c, found, &facts); err != nil {
		return migrate.Facts{}, err
	}
	if facts.Host, err = s.Node.Facts(ctx, s.Driver); err != nil {
		return migrate.Facts{}, err
	}
	if !found.ShadowStacks {
		facts.Host.CPUFlags = criu.WithoutShadowStacks(facts.Host.CPUFlags)
	}
	if err := s.measure(p, &facts); err != nil {
		return migrate.Facts{}, err
	}
	for _, d := range p.Layers() {
		if facts.Layers[d], err = s.Layers.Size(d); err != nil {
			return migrate.Facts{}, err
		}
	}
	return facts, nil
}

func pinned(node string, p state.Pod) []migrate.Refusal {
	if p.Needs.Pinned == "" {
		return nil
	}
	return []migrate.Refusal{{Node: node, Reason: p.Needs.Pinned, Cure: "recreate the pod on the other node, or use another kind of volume"}}
}

func (s *Source) natWarnings(p state.Pod) ([]string, error) {
	if s.Flows.Carries(p) {
		return s.Flows.Warnings(p)
	}
	return s.Packets.NATWarnings(p)
}

// exceedsLimitUnshared returns a reason if a container would exceed its memory limit once its forked processes stop sharing
// pages, as happens after a lazy restore. Otherwise it returns "".
func (s *Source) exceedsLimitUnshared(p state.Pod, private map[string]int64) (string, error) {
	settings, err := s.Driver.Settings(p)
	if err != nil {
		return "", err
	}
	for _, c := range p.Containers {
		if limit, has := settings.MemoryLimits[c.Name]; has && private[c.Name] > limit {
			return fmt.Sprintf("the forked processes of container %s share memory; unshared they would need %d MiB, and its limit is %d MiB",
				c.Name, private[c.Name]>>20, limit>>20), nil
		}
	}
	return "", nil
}

// outputCommitWarnings warns that responses are held during the move. They wait for a standby, and no standby is taken during a
// move, because both need the pod's freezer and its dirty page tracking.
func outputCommitWarnings(p state.Pod) []string {
	if !p.CommitsOutput() {
		return nil
	}
	return []string{"the pod has drover.dev/output-commit: its clients get no response during the move, and until its new node has sent a full standby"}
}

// kernelNotes names the state that even a patched CRIU loses on this node.
func (s *Source) kernelNotes(found preflight.Report) (lines []string) {
	const fix = " (use Linux 6.1 or newer, with CONFIG_DEBUG_INFO_BTF)"
	for _, use := range found.Uses {
		switch {
		case use.Kind == preserve.Waits && s.Kernel == nil:
			lines = append(lines, use.Who+" has sleeping calls whose deadlines "+s.Node.Name+" can't read: they end late or fail with EINTR"+fix)
		case use.Kind == preserve.SocketState && s.Kernel == nil:
			lines = append(lines, use.Who+" has sockets whose pending errors "+s.Node.Name+" can't read: if there are any, they are lost"+fix)
		}
	}
	return lines
}

// scan runs the preflight scan of a pod. t has the caller's options; scan adds the pod and this node's abilities.
func (s *Source) scan(ctx context.Context, c driver.Layout, t preflight.Target) (preflight.Report, error) {
	features, err := s.Node.Features(ctx)
	if err != nil {
		return preflight.Report{}, err
	}
	t.NetNS, t.RouteEvents, t.PagemapScan = c.NetNS, features.RouteEvents, features.PagemapScan
	t.ReadsBacklog = func() bool { return s.Backlog.Check() == nil }
	t.Landlocked, t.Kernel = s.Landlocked, s.Kernel
	if runtime.GOARCH == "arm64" {
		if t.ARMFeatures, err = criu.CPUFlags(); err != nil {
			return preflight.Report{}, err
		}
	}
	for _, one := range c.Containers {
		t.Containers = append(t.Containers, preflight.Container{
			Name: one.Name, Init: one.Pid, Cgroups: []string{one.Cgroup.Path()}, Mounts: slices.Collect(maps.Keys(one.External)),
		})
	}
	found, err := preflight.Scan(ctx, t)
	for _, one := range c.History.Containers {
		if one.Live && one.Startup == driver.StartupPassed {
			found.Uses = append(found.Uses, preserve.Use{Kind: preserve.PassedStartupProbe, Who: "container " + one.Name})
		}
	}
	return found, err
}

func (s *Source) refusals(found preflight.Report) []migrate.Refusal {
	var all []migrate.Refusal
	for _, r := range found.Refusals {
		all = append(all, migrate.Refusal{
			Node: s.Node.Name, Container: r.Container, Process: r.Process, PID: r.PID, HostPID: r.HostPID, Others: r.Others, Reason: r.Reason, Cure: r.Cure,
		})
	}
	return all
}

// measure adds up the disk usage of a pod's writable layers and volumes. The pod may change them meanwhile.
func (s *Source) measure(p state.Pod, f *migrate.Facts) error {
	dirs, err := s.Driver.MakeDirs(p)
	if err != nil {
		return err
	}
	f.Volumes = map[string]migrate.Usage{}
	for _, dir := range dirs {
		bytes, files, err := disk.Usage(dir.Path)
		if err != nil {
			return err
		}
		f.UpperBytes, f.UpperFiles = f.UpperBytes+bytes, f.UpperFiles+files
		for _, name := range p.Needs.Volumes {
			if dir.Path == s.Node.VolumeDir(name) {
				f.Volumes[name] = migrate.Usage{Bytes: bytes, Files: files}
			}
		}
	}
	return nil
}
