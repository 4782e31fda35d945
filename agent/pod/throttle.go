package pod

import (
	"fmt"
	"os"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/drover-mesh/drover/agent/internal/sys/cgroup"
)

// A throttle is a CPU quota on the pod's cgroup. It covers all containers together, and since that cgroup has no limit
// of its own, there is no earlier value to save. On cgroup v1 the containers' quotas are lowered too, and later
// restored from the manifest.

// Throttle limits the pod's total CPU time to the given number of cores until Unthrottle. Each container's own limit
// still applies. Calling it again changes the limit. The throttle outlives this process; Settle removes it if nothing
// else does.
func (r *Runtime) Throttle(uid string, cores float64) error {
	s, err := r.spec(uid)
	if err == nil {
		err = os.WriteFile(r.pod(uid).throttled(), nil, 0o600)
	}
	if err == nil {
		err = r.throttle(s, max(int64(cores*cgroup.Period), cgroup.MinQuota))
	}
	if err != nil {
		return fmt.Errorf("throttling pod %s: %w", uid, err)
	}
	return nil
}

// Unthrottle restores the containers' own CPU limits. It is idempotent.
func (r *Runtime) Unthrottle(uid string) error {
	if !r.throttled(uid) {
		return nil
	}
	s, err := r.spec(uid)
	if err == nil {
		err = r.throttle(s, cgroup.NoQuota)
	}
	if err == nil {
		err = os.Remove(r.pod(uid).throttled())
	}
	if err != nil {
		return fmt.Errorf("lifting the throttle of pod %s: %w", uid, err)
	}
	return nil
}

func (r *Runtime) throttled(uid string) bool { return exists(r.pod(uid).throttled()) }

// throttle sets the pod's CPU quota, or removes it for cgroup.NoQuota.
func (r *Runtime) throttle(s Spec, quota int64) error {
	limits := map[cgroup.Group]int64{}
	if !exists(r.pod(s.UID).limitsLifted()) { // otherwise the containers have no limits yet; Settle applies them
		for _, c := range s.Containers {
			containerSpec, err := s.containerSpec(c)
			if err != nil {
				return fmt.Errorf("container %s: %w", c.Name, err)
			}
			limits[cgroup.At(r.cgroups.container(s.UID, c.Name))] = cpuQuota(containerSpec)
		}
	}
	return cgroup.At(r.cgroups.pod(s.UID)).Throttle(quota, limits)
}

// cpuQuota returns a container's CPU limit in microseconds per period, or cgroup.NoQuota.
func cpuQuota(c *corev1.Container) int64 {
	if limit, ok := c.Resources.Limits[corev1.ResourceCPU]; ok {
		return max(limit.MilliValue()*cgroup.Period/1000, cgroup.MinQuota)
	}
	return cgroup.NoQuota
}

// CPUTime returns the CPU time that the pod has used since its cgroup was created.
func (r *Runtime) CPUTime(uid string) (time.Duration, error) {
	used, err := cgroup.At(r.cgroups.pod(uid)).CPUTime()
	if err != nil {
		return 0, fmt.Errorf("reading the CPU time of pod %s: %w", uid, err)
	}
	return used, nil
}
