package admission

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/agent/criu"
	"github.com/drover-mesh/drover/agent/internal/custody/fencing"
	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/pipeline/confine"
	"github.com/drover-mesh/drover/agent/internal/preserve"
	"github.com/drover-mesh/drover/agent/internal/storage"
	"github.com/drover-mesh/drover/agent/internal/sys/disk"
	"github.com/drover-mesh/drover/agent/internal/transfer/paging"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/route"
	"github.com/drover-mesh/drover/configs"
	"github.com/drover-mesh/drover/internal/traversal"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/volumes"
)

// podDriver is what this package needs of the pod driver.
type podDriver interface {
	driver.Inventory
	driver.Checker
	driver.Files
}

// Checker checks whether this node can take a pod.
type Checker struct {
	Driver       podDriver
	Node         *node.Node
	Cache        *storage.Cache
	CheckIPv6    func() error
	Checkpoints  *checkpoint.Store
	Fence        *fencing.Enforcer
	Layers       *volumes.Store
	Overlay      configs.Overlay
	PageReceiver *paging.Receiver
	Paths        traversal.Reporter
	Quota        *storage.Quota
	View         func() state.View
}

// Check runs the target's preflight checks. It does not stop at the first refusal, so that the user sees all of them.
func (ck *Checker) Check(ctx context.Context, p migrate.Plan, f migrate.Facts) (migrate.Offer, error) {
	here, err := ck.Node.Facts(ctx, ck.Driver)
	if err != nil {
		return migrate.Offer{}, err
	}
	features, err := ck.Node.Features(ctx)
	if err != nil {
		return migrate.Offer{}, err
	}
	out := &findings{node: ck.Node.Name, offer: migrate.Offer{Cgroups: true, Chunks: true, Confines: true, Preserves: here.Preserves}}
	if err := features.Usable(); err != nil {
		out.refuse("run drover doctor there", "%v", err)
	}
	out.preserved(p, f, here)
	out.programs(f.Host, here)
	out.kernel(f.Host, here)
	out.cpu(ctx, f.Host, here)
	if _, err := ck.Driver.Status(p.Pod.UID); err == nil && p.Source != p.Target {
		out.refuse("wait, or check its agent's log", "it still has an earlier copy of the pod")
	}
	if p.Pod.NeedsLease() {
		if err := ck.Fence.Supported(); err != nil {
			out.refuse("run drover doctor there", "it can't fence pods with a failover policy: %v", err)
		}
	}
	if !route.HasIPv6() {
		out.withoutIPv6(p.Pod.Addrs(), f)
	} else if slices.ContainsFunc(p.Pod.Addrs(), netip.Addr.Is6) {
		if err := ck.CheckIPv6(); err != nil {
			out.refuse("see docs/network/network.md#mtu", "the pod has an IPv6 address, but %v", err)
		}
	}
	if err := out.addresses(p.Pod.Addrs()); err != nil {
		return out.offer, err
	}
	if err := f.Ruleset.Try(); err != nil {
		out.refuse("install the netfilter modules that the source has", "its kernel refuses the rules in the pod's network: %v", err)
	}
	// A standby or a restore is not refused for these, because the pod's state is at stake there.
	moves := p.Source != p.Target && p.ID != node.CaptureID(p.Pod.UID)
	out.firewall(p.Pod.Addrs(), moves)
	if moves {
		if err := errors.Join(out.profiles(f, confine.Profiles), ck.checkReachable(ctx, out, p, f)); err != nil {
			return out.offer, err
		}
	}
	if !features.Patched {
		out.unpatched(f, node.ReadMemory().Total)
	}
	out.limits(f)
	if err := ck.checkIdentity(out, p, f); err != nil {
		return out.offer, err
	}
	if !features.PagemapScan && p.Source != p.Target { // a pod that is restored from a local checkpoint may have no other node
		out.reserved(f)
	}
	refusals, err := ck.Driver.Check(p.Pod)
	if err != nil {
		return out.offer, err
	}
	for _, r := range refusals {
		out.refuse(r.Fix, "%s", r.Reason)
	}
	images := f.MemoryBytes // bytes that pass through the run directory
	if p.Mode != migrate.StopCopy {
		if images, err = ck.offerPages(ctx, out, p, f); err != nil {
			return out.offer, err
		}
	}
	if err := ck.space(ctx, out, p, f, images); err != nil {
		return out.offer, err
	}
	if !f.Classed { // an older source shows only warnings
		out.offer.Warnings, out.offer.Notes = append(out.offer.Warnings, out.offer.Notes...), nil
	}
	out.offer.Note = fmt.Sprintf("%s can take it: CRIU %s, %s free", ck.Node.Name, features.Version, p.Pod.Addr)
	return out.offer, nil
}

// unpackFactor estimates the disk space of a layer, compressed and unpacked together, as a multiple of its compressed size.
// Root file systems compress to about a quarter.
const unpackFactor = 5

// findings collects the refusals and warnings for a pod on this node.
type findings struct {
	node  string
	offer migrate.Offer
}

func (out *findings) refuse(fix, reason string, args ...any) {
	out.offer.Refusals = append(out.offer.Refusals, migrate.Refusal{Node: out.node, Reason: fmt.Sprintf(reason, args...), Cure: fix})
}

func (out *findings) warn(format string, args ...any) {
	out.offer.Warnings = append(out.offer.Warnings, fmt.Sprintf(format, args...))
}

func (out *findings) note(format string, args ...any) {
	out.offer.Notes = append(out.offer.Notes, fmt.Sprintf(format, args...))
}

// preserved checks that this node can keep the pod's state. In a move, a current source does that itself.
func (out *findings) preserved(p migrate.Plan, f migrate.Facts, here migrate.HostFacts) {
	switch {
	case p.Source == p.Target: // a restore from a checkpoint
		for _, loss := range preserve.Losses(f.Uses, preserve.End{Node: out.node, Kinds: here.Preserves}) {
			if loss.Refuse {
				out.refuse(loss.Fix, "%s", loss.Reason)
			} else {
				out.warn("%s", loss)
			}
		}
	case f.Host.Preserves == nil:
		out.warn("%s", preserve.Unchecked(p.Source))
	}
}

// programs compares the CRIU and runc versions of the source and this node.
func (out *findings) programs(from, here migrate.HostFacts) {
	if wrote, reads := criu.Version(from.CRIU), criu.Version(here.CRIU); reads.Less(wrote) {
		out.refuse("install the same CRIU there, or a newer one", "its CRIU is %s, older than the %s that would write the images", reads, wrote)
	}
	if older(here.Runtime, from.Runtime) {
		out.note("%s has runc %s, older than the source's %s", out.node, here.Runtime, from.Runtime)
	}
}

// kernel compares the architecture and kernel of the source and this node.
func (out *findings) kernel(from, here migrate.HostFacts) {
	if from.Arch != here.Arch {
		out.refuse("choose a node of that architecture", "it is %s, and the pod runs on %s", here.Arch, from.Arch)
		return
	}
	if from.PageSize != here.PageSize {
		out.refuse("boot it with a kernel of that page size", "its kernel has pages of %d bytes, but the pod uses pages of %d bytes", here.PageSize, from.PageSize)
	}
	if from.TimeNS && !here.TimeNS {
		out.refuse("boot it with a kernel that has CONFIG_TIME_NS", "its kernel has no time namespaces: the pod's monotonic clock would jump")
	}
	if older(here.Kernel, from.Kernel) {
		out.note("%s has Linux %s, older than the %s that the pod was started on: a system call that the pod uses may be missing",
			out.node, here.Kernel, from.Kernel)
	}
}

// cpu compares the CPUs. Programs detect CPU features only once, at startup.
func (out *findings) cpu(ctx context.Context, from, here migrate.HostFacts) {
	const fix = "choose a node whose CPU has these features; give virtual machines the same CPU model"
	if from.Arch != here.Arch || from.PageSize != here.PageSize {
		return // kernel has reported it
	}
	out.signatures(from, here)
	if missing := criu.MissingFlags(from.CPUFlags, here.CPUFlags); len(missing) > 0 {
		out.refuse(fix, "its CPU lacks features that the pod's programs may use: %s", strings.Join(missing, " "))
		return
	}
	if err := criu.CheckCPU(ctx, "", from.CPU); err != nil {
		out.refuse(fix, "its CPU differs in features that the pod's programs may use: %v", err)
	} else if more := criu.MissingFlags(criu.WithoutShadowStacks(here.CPUFlags), from.CPUFlags); len(more) > 0 && len(from.CPUFlags) > 0 {
		out.note("the pod can move back only with --restart, because the CPU of %s has more features: %s", out.node, strings.Join(more, " "))
	}
}

// signatures refuses a pod whose return addresses are unsigned, if this node would check them.
func (out *findings) signatures(from, here migrate.HostFacts) {
	const signs = "paca"
	if slices.Contains(here.CPUFlags, signs) && !slices.Contains(from.CPUFlags, signs) && !here.Preserves.Has(preserve.BranchTargets) {
		out.refuse("install the current drover-criu there", "its CPU has pointer authentication, and its CRIU can't turn that off for a pod that started without it")
	}
}

// withoutIPv6 refuses what a kernel without IPv6 can't restore. A server that listens on [::] has an IPv6 socket even if all of
// its clients use IPv4.
func (out *findings) withoutIPv6(addrs []netip.Addr, f migrate.Facts) {
	const fix = "boot it with a kernel that has IPv6, without ipv6.disable=1"
	switch {
	case slices.ContainsFunc(addrs, netip.Addr.Is6):
		out.refuse(fix, "its kernel has no IPv6, and the pod has an IPv6 address")
	case f.IPv6:
		out.refuse(fix, "its kernel has no IPv6, and the pod has IPv6 sockets, such as a server that listens on [::]")
	}
}

// addresses refuses a pod if this host has one of the pod's addresses.
func (out *findings) addresses(addrs []netip.Addr) error {
	all, err := net.InterfaceAddrs()
	if err != nil {
		return fmt.Errorf("listing this host's addresses: %w", err)
	}
	for _, a := range all {
		if prefix, err := netip.ParsePrefix(a.String()); err == nil && slices.Contains(addrs, prefix.Addr().Unmap()) {
			out.refuse("remove the address from the host, or give the mesh another pod network", "the host itself has the pod's address %s", prefix.Addr())
		}
	}
	return nil
}

// profiles refuses a pod whose AppArmor profiles this node lacks. The restore would find that only after the freeze.
func (out *findings) profiles(f migrate.Facts, list string) error {
	missing, err := confine.Missing(f.Profiles, list)
	for _, name := range missing {
		out.refuse("load that profile there, or choose a node that has it", "it lacks the AppArmor profile %.200s, which confines the pod", name)
	}
	return err
}

// older compares the major and minor numbers of two versions. It returns false if either does not parse.
func older(version, than string) bool {
	var a, b [2]int
	if n, _ := fmt.Sscanf(version, "%d.%d", &a[0], &a[1]); n != 2 {
		return false
	}
	if n, _ := fmt.Sscanf(than, "%d.%d", &b[0], &b[1]); n != 2 {
		return false
	}
	return a[0] < b[0] || a[0] == b[0] && a[1] < b[1]
}

// space checks that there is space for the images, the restored memory and the files.
func (ck *Checker) space(ctx context.Context, out *findings, p migrate.Plan, f migrate.Facts, images int64) error {
	if err := out.space(ck.Node.RunDir, images, 0, "the pod's memory"); err != nil {
		return err
	}
	out.memory(f)
	var layers int64
	for _, layer := range p.Pod.Layers() {
		here, err := ck.Layers.Use(layer)
		if err != nil {
			return err
		}
		if !here {
			out.offer.Missing = append(out.offer.Missing, layer)
			layers += unpackFactor * f.Layers[layer]
		}
	}
	return ck.spaceForFiles(ctx, out, p, f, layers)
}

// spareFiles is how many inodes must remain free after a pod has arrived.
const spareFiles = 1000

// space checks that the file system of dir has that many bytes and inodes free.
func (out *findings) space(dir string, bytes, files int64, what string) error {
	var st unix.Statfs_t
	if err := unix.Statfs(dir, &st); err != nil {
		return fmt.Errorf("reading the free space of %s: %w", dir, err)
	}
	if free := int64(st.Bavail) * st.Bsize; free < bytes+disk.Reserve {
		out.refuse("free some space there", "it has %d MiB free in %s, but needs %d MiB for %s and %d MiB in reserve",
			free>>20, dir, bytes>>20, what, disk.Reserve>>20)
	}
	// Some file systems allocate inodes on demand, and report a total of zero.
	if files > 0 && st.Files > 0 && int64(st.Ffree) < files+spareFiles {
		out.refuse("remove some files there", "it has %d inodes free in %s, but needs %d for %s", st.Ffree, dir, files, what)
	}
	return nil
}
