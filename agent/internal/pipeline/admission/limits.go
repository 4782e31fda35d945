package admission

import (
	"cmp"
	"fmt"
	"maps"
	"path/filepath"
	"slices"

	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/sys/disk"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/preflight"
)

// limits checks the pod against this kernel's sysctl limits.
func (out *findings) limits(f migrate.Facts) {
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
		out.refuse(fmt.Sprintf("sysctl -w %s=%d there", l.setting, max(2*l.has, 2*allowed)),
			"its %s is %d, and the pod has "+l.what, l.setting, allowed, l.has)
	}
}

// memory checks for enough available memory. During a restore, both the images and the processes are in memory.
func (out *findings) memory(f migrate.Facts) {
	available := node.ReadMemory().Available
	if need := 2*f.MemoryBytes - f.HugeBytes; available > 0 && available < need+disk.Reserve {
		out.refuse("free some memory there", "it has %d MiB of memory available, but the restore needs %d MiB and %d MiB in reserve",
			available>>20, need>>20, disk.Reserve>>20)
	}
	pool := f.HugePool
	if len(pool) == 0 && f.HugeBytes > 0 {
		pool = map[int64]int64{cmp.Or(node.ReadMemory().HugePageSize, 2<<20): f.HugeBytes}
	}
	for _, page := range slices.Sorted(maps.Keys(pool)) {
		out.hugePages(page, pool[page])
	}
	if mode, err := node.Sysctl("vm.overcommit_memory"); err == nil && mode == neverOvercommit {
		out.commit(f, node.ReadMemory().Uncommitted)
	}
}

// hugePages checks that the host's pool for a huge page size has need bytes free. See
// Documentation/admin-guide/mm/hugetlbpage.rst in the kernel's source.
func (out *findings) hugePages(page, need int64) {
	pool := fmt.Sprintf("/sys/kernel/mm/hugepages/hugepages-%dkB", page>>10)
	pages := func(which string) int64 {
		n, _ := node.ReadNumber(filepath.Join(pool, which+"_hugepages")) // zero if the kernel does not support this size
		return int64(n)
	}
	free := pages("free") - pages("resv") + max(0, pages("nr_overcommit")-pages("surplus"))
	if missing := (need+page-1)/page - free; missing > 0 {
		out.refuse(fmt.Sprintf("echo %d > %s/nr_hugepages there", pages("nr")+missing, pool),
			"it has %d MiB of huge pages free, and the pod uses %d MiB", free*page>>20, need>>20)
	}
}

// reserved refuses a pod that could arrive but never leave, because preflight on this node would refuse to move it.
func (out *findings) reserved(f migrate.Facts) {
	if f.ReservedBytes > preflight.MostReserved {
		out.refuse("boot it with Linux 6.7 or newer, or have the pod reserve less (MariaDB: innodb_buffer_pool_size_max; .NET: limits.memory, or DOTNET_GCRegionRange)",
			"a process has reserved %d GiB of address space, so the pod could not leave this node again: its kernel can only scan that space page by page", f.ReservedBytes>>30)
	}
}

// unpatched reports what only a CRIU with the patches in configs/criu restores correctly. An unpatched CRIU maps reserved
// address space as writable, and by default the kernel refuses a mapping that is larger than RAM and swap together.
func (out *findings) unpatched(f migrate.Facts, memory int64) {
	const fix = "install the drover-criu package (or run /usr/lib/drover/deps.sh criu)"
	if mode, err := node.Sysctl("vm.overcommit_memory"); err == nil && mode == guessOvercommit && f.LargestBytes > memory {
		out.refuse(fix+" there", "its CRIU lacks drover's patches and can't restore the %d GiB of address space that a process has reserved in one mapping, which is more than the host's memory",
			f.LargestBytes>>30)
	}
	if f.Cgroups {
		out.warn("the CRIU of %s lacks drover's patches: programs that start in the pod after the move won't find their cgroup, and Java won't see its limits; to fix it, %s there", out.node, fix)
	}
}

// OVERCOMMIT_GUESS, the default, and OVERCOMMIT_NEVER of linux/mman.h.
const (
	guessOvercommit = 0
	neverOvercommit = 2
)

// commit checks for address space on a host that does not overcommit. CRIU maps all private memory as writable (criu/mem.c,
// premap_private_vma). The kernel then also counts what a program has only reserved, as Java and Go do.
func (out *findings) commit(f migrate.Facts, free int64) {
	if free < f.SpaceBytes+disk.Reserve {
		out.refuse("sysctl -w vm.overcommit_memory=0 there, or a larger vm.overcommit_ratio",
			"its vm.overcommit_memory is 2, so it can commit %d MiB more, and restoring the pod takes %d MiB of address space and %d MiB in reserve",
			free>>20, f.SpaceBytes>>20, disk.Reserve>>20)
	}
}
