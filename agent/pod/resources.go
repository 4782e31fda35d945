package pod

import (
	"path/filepath"

	specs "github.com/opencontainers/runtime-spec/specs-go"
	corev1 "k8s.io/api/core/v1"

	"github.com/drover-mesh/drover/agent/internal/cgroup"
)

// minMemory is the least limit in bytes that Docker takes: with less, runc itself hardly gets a container started.
const minMemory = 6 << 20

// resources translates as the kubelet does: pkg/kubelet/cm/helpers_linux.go in kubernetes/kubernetes. runc translates on for
// cgroup v2. swap says that the kernel can limit swap; a container with a limit gets none.
func resources(c *corev1.Container, swap bool) *specs.LinuxResources {
	limits := c.Resources.Limits
	cpu, _ := requests(c)
	res := &specs.LinuxResources{
		// The default set of devices (runc adds it) and nothing else.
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
			res.Memory.Swap = res.Memory.Limit // of memory and swap together
		}
	}
	return res
}

// MemoryLimit is how many bytes a container may take, if that is limited.
func (m *Manifest) MemoryLimit(container string) (bytes int64, has bool) {
	c := m.container(container)
	if c == nil {
		return 0, false
	}
	limit, has := c.Resources.Limits[corev1.ResourceMemory]
	return limit.Value(), has
}

// shares is the weight of so many thousandths of a core. Who requests nothing gets what others leave.
func shares(milli int64) int64 { return min(max(milli*1024/1000, cgroup.MinShares), cgroup.MaxShares) }

// limitsSwap tells whether the kernel can limit swap. In the root of a cgroup v2 hierarchy there is no file for it.
func limitsSwap(root string) bool {
	for _, file := range []string{"memory.memsw.limit_in_bytes", "memory.swap.max"} {
		if found, err := filepath.Glob(filepath.Join(root, "*", file)); err == nil && len(found) > 0 {
			return true
		}
	}
	return false
}

func ptr[T any](v T) *T { return &v }
