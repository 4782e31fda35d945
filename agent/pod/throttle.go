package pod

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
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
		err = r.throttle(s, max(int64(cores*cpuPeriod), minQuota))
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
		err = r.throttle(s, -1)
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

// throttle bounds the pod to a quota in microseconds of each period, -1 being none.
func (r *Runtime) throttle(s Spec, quota int64) error {
	v2, of := unified(hierarchies), r.cgroups.pod(s.UID)
	// On v1 the pod's own comes off before its containers' change, that they fit below it at each moment.
	if err := setQuota(hierarchies, v2, of, -1); err != nil {
		return err
	}
	if !v2 && !exists(r.pod(s.UID).unsettled()) { // else they have none, and get theirs later
		for _, c := range s.Containers {
			wanted, err := s.wanted(c)
			if err == nil {
				err = setQuota(hierarchies, v2, r.cgroups.container(s.UID, c.Name), below(cpuQuota(wanted), quota))
			}
			if err != nil {
				return fmt.Errorf("container %s: %w", c.Name, err)
			}
		}
	}
	if quota < 0 {
		return nil
	}
	if !exists(quotaFile(hierarchies, v2, of)) {
		return errors.New("the kernel can't limit processor time, or the cgroup has no cpu controller")
	}
	return spreadQuota(hierarchies, v2, of, quota)
}

// cpuQuota is what a container may have of each period by its own limit, in microseconds; -1 is no limit.
func cpuQuota(c *corev1.Container) int64 {
	if limit, ok := c.Resources.Limits[corev1.ResourceCPU]; ok {
		return max(limit.MilliValue()*cpuPeriod/1000, minQuota)
	}
	return -1
}

// below is a container's quota under that of its pod. One that has none gets none: it would have to wait for its own, longer period too.
func below(own, pod int64) int64 {
	if pod < 0 {
		return own
	}
	return min(own, pod)
}

// CPUTime is the processor time that the pod's processes have used since its cgroup was made.
func (r *Runtime) CPUTime(uid string) (time.Duration, error) {
	used, err := cpuTime(hierarchies, unified(hierarchies), r.cgroups.pod(uid))
	if err != nil {
		return 0, fmt.Errorf("reading what processor time pod %s has used: %w", uid, err)
	}
	return used, nil
}

func cpuTime(hierarchies string, v2 bool, cgroup string) (time.Duration, error) {
	path, key, unit := filepath.Join(hierarchies, "cpuacct", cgroup, "cpuacct.usage"), "", time.Nanosecond
	if v2 {
		path, key, unit = filepath.Join(hierarchies, cgroup, "cpu.stat"), "usage_usec ", time.Microsecond
	}
	content, err := os.ReadFile(path)
	if err != nil {
		return 0, err
	}
	for line := range strings.Lines(string(content)) {
		if value, ok := strings.CutPrefix(line, key); ok {
			n, err := strconv.ParseInt(strings.TrimSpace(value), 10, 64)
			return time.Duration(n) * unit, err
		}
	}
	return 0, fmt.Errorf("%s has no %s", path, key)
}
