package admission

import (
	"cmp"
	"fmt"
	"maps"
	"path/filepath"
	"slices"

	"github.com/drover-mesh/drover/agent/internal/disk"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/preflight"
)

// limits compares what the pod has with what this kernel's settings allow.
func (c *findings) limits(f migrate.Facts) {
	for _, l := range []struct {
		setting, what string
		has           int
	}{
		{"kernel.pid_max", "a process or thread with the id %d", f.MaxPID},
		{"vm.max_map_count", "a process with %d mappings", f.MaxMappings},
		{"fs.inotify.max_user_watches", "%d inotify watches", f.Watches},
	} {
		allowed, err := node.Sysctl(l.setting)
		if err != nil || l.has < allowed {
			continue
		}
		c.refuse(fmt.Sprintf("sysctl -w %s=%d there", l.setting, max(2*l.has, 2*allowed)),
			"its %s is %d, and the pod has "+l.what, l.setting, allowed, l.has)
	}
}

// memory looks for memory that is free: while a pod is restored, its images and its processes are there.
func (c *findings) memory(f migrate.Facts) {
	available := node.ReadMemory().Available
	if need := 2*f.MemoryBytes - f.HugeBytes; available > 0 && available < need+disk.Reserve {
		c.refuse("free some memory there", "it has %d MiB of memory available, and restoring the pod takes %d MiB and a spare %d", available>>20, need>>20, disk.Reserve>>20)
	}
	pool := f.HugePool
	if len(pool) == 0 && f.HugeBytes > 0 {
		pool = map[int64]int64{cmp.Or(node.ReadMemory().HugePageSize, 2<<20): f.HugeBytes}
	}
	for _, page := range slices.Sorted(maps.Keys(pool)) {
		c.hugePages(page, pool[page])
	}
	if mode, err := node.Sysctl("vm.overcommit_memory"); err == nil && mode == neverOvercommit {
		c.commit(f, node.ReadMemory().Uncommitted)
	}
}

// hugePages looks for that many bytes in the host's pool of pages of a size: Documentation/admin-guide/mm/hugetlbpage.rst in the kernel's source.
func (c *findings) hugePages(page, need int64) {
	pool := fmt.Sprintf("/sys/kernel/mm/hugepages/hugepages-%dkB", page>>10)
	pages := func(which string) int64 {
		n, _ := node.ReadNumber(filepath.Join(pool, which+"_hugepages")) // none of a size that it doesn't know
		return int64(n)
	}
	free := pages("free") - pages("resv") + max(0, pages("nr_overcommit")-pages("surplus"))
	if lacks := (need+page-1)/page - free; lacks > 0 {
		c.refuse(fmt.Sprintf("echo %d > %s/nr_hugepages there", pages("nr")+lacks, pool),
			"it has %d MiB of huge pages free, and the pod uses %d MiB", free*page>>20, need>>20)
	}
}

// reserved refuses what could come, and never leave: preflight would keep it here.
func (c *findings) reserved(f migrate.Facts) {
	if f.ReservedBytes > preflight.MostReserved {
		c.refuse("boot it with Linux 6.7 or newer, or have the pod reserve less (MariaDB: innodb_buffer_pool_size_max; .NET: limits.memory, or DOTNET_GCRegionRange)",
			"a process has reserved %d GiB of address space, and could not leave it again: its kernel tells what of it is used only page by page", f.ReservedBytes>>30)
	}
}

// unpatched looks for what only a CRIU with the patches in configs/criu restores as it was. Without them it maps what a program has only
// reserved as if it were to be written, and by default the kernel grants no mapping that is larger than all memory, RAM and swap.
func (c *findings) unpatched(f migrate.Facts, memory int64) {
	const cure = "/usr/lib/drover/deps.sh criu"
	if mode, err := node.Sysctl("vm.overcommit_memory"); err == nil && mode == guessOvercommit && f.LargestBytes > memory {
		c.refuse(cure+" there", "its CRIU lacks drover's patches and can't restore the %d GiB of address space that a process has reserved in one piece, more than the host has memory",
			f.LargestBytes>>30)
	}
	if f.Cgroups {
		c.warn("the CRIU of %s lacks drover's patches: what a program starts in the pod after the move doesn't find its control group, and Java no limits; %s there mends it", c.node, cure)
	}
}

// OVERCOMMIT_GUESS, the default, and OVERCOMMIT_NEVER of linux/mman.h.
const (
	guessOvercommit = 0
	neverOvercommit = 2
)

// commit looks for address space on a host that promises no more than it has. CRIU maps all that is private as if it were to be written,
// also what a program has only reserved, as Java and Go do (criu/mem.c, premap_private_vma), and then the kernel counts it.
func (c *findings) commit(f migrate.Facts, free int64) {
	if free < f.SpaceBytes+disk.Reserve {
		c.refuse("sysctl -w vm.overcommit_memory=0 there, or a larger vm.overcommit_ratio",
			"its vm.overcommit_memory is 2, by which it can promise %d MiB more, and restoring the pod takes %d MiB of address space and a spare %d",
			free>>20, f.SpaceBytes>>20, disk.Reserve>>20)
	}
}
