package pod

import (
	"path/filepath"

	specs "github.com/opencontainers/runtime-spec/specs-go"
	corev1 "k8s.io/api/core/v1"

	"github.com/drover-mesh/drover/agent/internal/sys/cgroup"
)

// minMemory is the smallest memory limit that Docker accepts, in bytes. With less, runc can barely start a container.
const minMemory = 6 << 20

// resources converts a container's resources as the kubelet does (pkg/kubelet/cm/helpers_linux.go in
// kubernetes/kubernetes). runc converts them further for cgroup v2. swap says whether the kernel can limit swap; if so,
// a container with a memory limit gets none.
func resources(c *corev1.Container, swap bool) *specs.LinuxResources {
	limits := c.Resources.Limits
	cpu, _ := requests(c)
	res := &specs.LinuxResources{
		// Allow only the default devices, which runc adds.
		Devices: []specs.LinuxDeviceCgroup{{Allow: false, Access: "rwm"}},
		CPU:     &specs.LinuxCPU{Shares: ptr(uint64(shares(cpu)))},
	}
	if quota := cpuQuota(c); quota >= 0 {
		res.CPU.Quota = ptr(quota)
		res.CPU.Period = ptr(uint64(cgroup.Period))
	}
	if limit, ok := limits[corev1.ResourceMemory]; ok {
		res.Memory = &specs.LinuxMemory{Limit: ptr(limit.Value())}
		if swap {
			res.Memory.Swap = res.Memory.Limit // this limit covers memory plus swap
		}
	}
	return res
}

// MemoryLimit returns a container's memory limit in bytes, if it has one.
func (m *Manifest) MemoryLimit(container string) (bytes int64, has bool) {
	c := m.container(container)
	if c == nil {
		return 0, false
	}
	limit, has := c.Resources.Limits[corev1.ResourceMemory]
	return limit.Value(), has
}

// shares converts millicores to CPU shares. A container without a request gets what the others leave.
func shares(milli int64) int64 { return min(max(milli*1024/1000, cgroup.MinShares), cgroup.MaxShares) }

// limitsSwap reports whether the kernel can limit swap. It looks one level down, because the root of a cgroup v2
// hierarchy has no such file.
func limitsSwap(root string) bool {
	for _, file := range []string{"memory.memsw.limit_in_bytes", "memory.swap.max"} {
		if found, err := filepath.Glob(filepath.Join(root, "*", file)); err == nil && len(found) > 0 {
			return true
		}
	}
	return false
}

func ptr[T any](v T) *T { return &v }
