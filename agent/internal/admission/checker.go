package admission

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/agent/criu"
	"github.com/drover-mesh/drover/agent/doctor"
	"github.com/drover-mesh/drover/agent/internal/disk"
	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/fencing"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/paging"
	"github.com/drover-mesh/drover/agent/internal/storage"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/route"
	"github.com/drover-mesh/drover/volumes"
)

// podDriver is what this package needs of the pod driver.
type podDriver interface {
	driver.Inventory
	driver.Checker
}

// Checker checks whether this node can take a pod.
type Checker struct {
	Driver       podDriver
	Node         *node.Node
	Cache        *storage.Cache
	Checkpoints  *checkpoint.Store
	Fence        *fencing.Enforcer
	Layers       *volumes.Store
	PageReceiver *paging.Receiver
	Quota        *storage.Quota
}

// unpacked is how much room a layer takes, packed and unpacked, over what it takes packed: root file systems shrink to a
// quarter or so.
const unpacked = 5

// findings collects what is against a pod at this host.
type findings struct {
	node  string
	offer migrate.Offer
}

func (c *findings) refuse(cure, reason string, args ...any) {
	c.offer.Refusals = append(c.offer.Refusals, migrate.Refusal{Node: c.node, Reason: fmt.Sprintf(reason, args...), Cure: cure})
}

func (c *findings) warn(format string, args ...any) {
	c.offer.Warnings = append(c.offer.Warnings, fmt.Sprintf(format, args...))
}

// Check implements [migrate.Destination]. It looks at everything, whatever it has found already.
func (ck *Checker) Check(ctx context.Context, p migrate.Plan, f migrate.Facts) (migrate.Offer, error) {
	here, err := ck.Node.Facts(ctx, ck.Driver)
	if err != nil {
		return migrate.Offer{}, err
	}
	features, err := ck.Node.Features(ctx)
	if err != nil {
		return migrate.Offer{}, err
	}
	c := &findings{node: ck.Node.Name, offer: migrate.Offer{Cgroups: true, Chunks: true}}
	if err := features.Usable(); err != nil {
		c.refuse("run drover doctor there", "%v", err)
	}
	c.programs(f.Host, here)
	c.kernel(f.Host, here)
	c.cpu(ctx, f.Host, here)
	if _, err := ck.Driver.Status(p.Pod.UID); err == nil && p.Source != p.Target {
		c.refuse("wait, or look at the agent's log", "it still has an earlier copy of the pod")
	}
	if p.Pod.NeedsLease() {
		if err := ck.Fence.Supported(); err != nil {
			c.refuse("run drover doctor there", "it can't fence pods with a failover policy: %v", err)
		}
	}
	if !route.HasIPv6() {
		c.withoutIPv6(p.Pod.Addrs(), f)
	}
	if err := c.addresses(p.Pod.Addrs()); err != nil {
		return c.offer, err
	}
	c.firewall(p.Pod.Addrs())
	if !features.Patched {
		c.unpatched(f, node.ReadMemory().Total)
	}
	c.limits(f)
	if !features.PagemapScan && p.Source != p.Target { // what begins here from a checkpoint may have no other place
		c.reserved(f)
	}
	refusals, err := ck.Driver.Check(p.Pod)
	if err != nil {
		return c.offer, err
	}
	for _, r := range refusals {
		c.refuse(r.Fix, "%s", r.Reason)
	}
	images := f.MemoryBytes // that pass through runDir
	if p.Mode != migrate.StopCopy {
		if images, err = ck.offerPages(ctx, c, p, f); err != nil {
			return c.offer, err
		}
	}
	if err := ck.space(ctx, c, p, f, images); err != nil {
		return c.offer, err
	}
	c.offer.Note = fmt.Sprintf("%s can take it: CRIU %s, %s free", ck.Node.Name, features.Version, p.Pod.Addr)
	return c.offer, nil
}

// programs compares what dumps with what restores.
func (c *findings) programs(from, here migrate.HostFacts) {
	if wrote, reads := criu.Version(from.CRIU), criu.Version(here.CRIU); reads.Less(wrote) {
		c.refuse("install the same CRIU there, or a newer one", "its CRIU is %s, older than the %s that would write the images", reads, wrote)
	}
	if older(here.Runtime, from.Runtime) {
		c.warn("%s has runc %s, older than %s's", c.node, here.Runtime, from.Runtime)
	}
}

// kernel compares what programs have been started on with what they would go on on.
func (c *findings) kernel(from, here migrate.HostFacts) {
	if from.Arch != here.Arch {
		c.refuse("choose a node of that architecture", "it is %s, and the pod runs on %s", here.Arch, from.Arch)
		return
	}
	if from.PageSize != here.PageSize {
		c.refuse("boot it with a kernel of that page size", "its kernel has pages of %d bytes, and the pod's memory is in pages of %d", here.PageSize, from.PageSize)
	}
	if from.TimeNS && !here.TimeNS {
		c.refuse("boot it with a kernel that has CONFIG_TIME_NS", "its kernel has no time namespaces: the pod's monotonic clock would jump")
	}
	if older(here.Kernel, from.Kernel) {
		c.warn("%s has Linux %s, older than the %s that the pod was started on: a program that has found a newer system call there may miss it",
			c.node, here.Kernel, from.Kernel)
	}
}

// cpu compares CPUs. A program asks at its start what the CPU can do, and never again.
func (c *findings) cpu(ctx context.Context, from, here migrate.HostFacts) {
	const cure = "choose a node whose CPU has it all; give virtual machines the same CPU model"
	if from.Arch != here.Arch {
		return // has been said
	}
	if missing := criu.MissingFlags(from.CPUFlags, here.CPUFlags); len(missing) > 0 {
		c.refuse(cure, "its CPU lacks what the pod's programs may have found at their start: %s", strings.Join(missing, " "))
		return
	}
	if err := criu.CheckCPU(ctx, "", from.CPU); err != nil {
		c.refuse(cure, "its CPU differs in what the pod's programs may have found at their start: %v", err)
	}
}

// withoutIPv6 looks for what a kernel without IPv6 can't restore. A server that listens on [::] has a socket of IPv6 even if all of its
// clients come by IPv4.
func (c *findings) withoutIPv6(addrs []netip.Addr, f migrate.Facts) {
	const cure = "boot it with a kernel that has IPv6, without ipv6.disable=1"
	switch {
	case slices.ContainsFunc(addrs, netip.Addr.Is6):
		c.refuse(cure, "its kernel has no IPv6, and the pod has an IPv6 address")
	case f.IPv6:
		c.refuse(cure, "its kernel has no IPv6, and the pod has IPv6 sockets, as of a server that listens on [::]")
	}
}

// addresses looks for somebody else with one of the pod's.
func (c *findings) addresses(addrs []netip.Addr) error {
	all, err := net.InterfaceAddrs()
	if err != nil {
		return fmt.Errorf("listing this host's addresses: %w", err)
	}
	for _, a := range all {
		if prefix, err := netip.ParsePrefix(a.String()); err == nil && slices.Contains(addrs, prefix.Addr().Unmap()) {
			c.refuse("take the address from the host, or give the mesh another pod network", "the host itself has the pod's address %s", prefix.Addr())
		}
	}
	return nil
}

// firewall looks for a packet filter that would keep the pod from being reached.
func (c *findings) firewall(addrs []netip.Addr) {
	for _, addr := range addrs {
		if !addr.Is4() {
			continue
		}
		// Without an answer there is nothing to warn of: a kernel without nf_tables filters nothing by them.
		if chain, err := (doctor.Real{}).Refuses(netip.PrefixFrom(addr, 32)); err == nil && chain != "" {
			c.warn("the firewall of %s (%s) drops what is forwarded to %s: the pod can't be reached there until it lets pods pass; drover doctor there says how", c.node, chain, addr)
		}
	}
}

// older compares the first two numbers of versions. What has none isn't older.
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

// space looks for room: for images, for the memory that is restored from them, and for files.
func (ck *Checker) space(ctx context.Context, c *findings, p migrate.Plan, f migrate.Facts, images int64) error {
	if err := c.space(ck.Node.RunDir, images, 0, "the pod's memory"); err != nil {
		return err
	}
	c.memory(f)
	var layers int64
	for _, layer := range p.Pod.Layers() {
		here, err := ck.Layers.Use(layer)
		if err != nil {
			return err
		}
		if !here {
			c.offer.Missing = append(c.offer.Missing, layer)
			layers += unpacked * f.Layers[layer]
		}
	}
	return ck.spaceForFiles(ctx, c, p, f, layers)
}

// spareFiles is how many more files must fit than a pod brings.
const spareFiles = 1000

func (c *findings) space(dir string, bytes, files int64, what string) error {
	var st unix.Statfs_t
	if err := unix.Statfs(dir, &st); err != nil {
		return fmt.Errorf("asking for free space in %s: %w", dir, err)
	}
	if free := int64(st.Bavail) * st.Bsize; free < bytes+disk.Reserve {
		c.refuse("free some space there", "it has %d MiB free in %s, and %s needs %d MiB and a spare %d", free>>20, dir, what, bytes>>20, disk.Reserve>>20)
	}
	// Some file systems make inodes as they need them, and count none.
	if files > 0 && st.Files > 0 && int64(st.Ffree) < files+spareFiles {
		c.refuse("remove some files there", "it has room for %d files in %s, and %s has %d", st.Ffree, dir, what, files)
	}
	return nil
}
