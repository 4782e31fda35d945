package pod

import (
	"fmt"
	"os"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/drover-mesh/drover/agent/internal/cgroup"
)

// The cgroup of a pod has no limit of its own, so a throttle is one there: it holds for all containers together, and what was
// there before is known without asking. On cgroup v1 no cgroup may have more than the one above it, though: there the limits of
// containers come down with it, and the manifest says what they were (Documentation/scheduler/sched-bwc.rst in the kernel's
// source).

// Throttle lets all processes of a pod together have the time of so many cores, and none of them more than its container's own
// limit, until Unthrottle. Done again it changes that. It outlives this process; Settle lifts it if nobody else does.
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

// Unthrottle gives a pod's containers what their own limits say. Done again it does nothing.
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
	if !exists(r.pod(s.UID).unsettled()) { // otherwise the containers have no limits yet; Settle applies them
		for _, c := range s.Containers {
			wanted, err := s.wanted(c)
			if err != nil {
				return fmt.Errorf("container %s: %w", c.Name, err)
			}
			limits[cgroup.At(r.cgroups.container(s.UID, c.Name))] = cpuQuota(wanted)
		}
	}
	return cgroup.At(r.cgroups.pod(s.UID)).Throttle(quota, limits)
}

// cpuQuota is what a container may have of each period by its own limit, in microseconds; -1 is no limit.
func cpuQuota(c *corev1.Container) int64 {
	if limit, ok := c.Resources.Limits[corev1.ResourceCPU]; ok {
		return max(limit.MilliValue()*cgroup.Period/1000, cgroup.MinQuota)
	}
	return cgroup.NoQuota
}

// CPUTime is the processor time that the pod's processes have used since its cgroup was made.
func (r *Runtime) CPUTime(uid string) (time.Duration, error) {
	used, err := cgroup.At(r.cgroups.pod(uid)).CPUTime()
	if err != nil {
		return 0, fmt.Errorf("reading what processor time pod %s has used: %w", uid, err)
	}
	return used, nil
}
