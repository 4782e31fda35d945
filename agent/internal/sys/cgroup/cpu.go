package cgroup

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// CPU quotas are in microseconds per Period. CPU shares are in the unit of cgroup v1.
const (
	Period    = 100_000 // the default of the kernel and of the kubelet
	MinQuota  = 1000    // the kernel's minimum
	NoQuota   = -1
	MinShares = 2
	MaxShares = 1 << 18 // the kernel's maximum

	// throttlePeriod is the shortest period that Throttle uses. The kernel accounts CPU time in ticks of up to this length.
	throttlePeriod = 10_000
	// The kernel gives a new cgroup these shares on v1, and this weight on v2.
	defaultShares, defaultWeight = 1024, 100
	// priorityFactor multiplies the weight of a prioritized cgroup. A sibling keeps about a twentieth of the CPU, plus
	// whatever the cgroup leaves unused.
	priorityFactor = 20
)

// Weight converts v1 shares (2 to 262144) to a v2 weight (1 to 10000), as runc does.
func Weight(shares int64) int64 { return 1 + (shares-MinShares)*9999/(MaxShares-MinShares) }

// SetShares sets the cgroup's CPU weight. It does nothing if there is no cpu controller.
func (g Group) SetShares(shares int64) error {
	if g.v2 {
		shares = Weight(shares)
	}
	return set(g.weightFile(), strconv.FormatInt(shares, 10))
}

// Prioritize raises the cgroup's CPU weight from the default, or lowers it back. It leaves any other weight alone,
// because an operator must have set it.
func (g Group) Prioritize(on bool) error {
	normal := defaultShares
	if g.v2 {
		normal = defaultWeight
	}
	from, to := normal*priorityFactor, normal
	if on {
		from, to = to, from
	}
	now, err := os.ReadFile(g.weightFile())
	if Gone(err) { // or it has no cpu controller
		return nil
	}
	if err != nil || strings.TrimSpace(string(now)) != strconv.Itoa(from) {
		return err
	}
	return set(g.weightFile(), strconv.Itoa(to))
}

// SetQuota limits the cgroup's CPU time, or removes the limit for NoQuota. It does nothing if there is no cpu controller.
func (g Group) SetQuota(quota int64) error {
	switch {
	case g.v2 && quota < 0:
		return set(g.quotaFile(), "max")
	case g.v2:
		return set(g.quotaFile(), fmt.Sprintf("%d %d", quota, Period))
	}
	return set(g.quotaFile(), strconv.FormatInt(quota, 10)) // the period stays at the kernel's default
}

// Throttle limits the total CPU time of a cgroup that has no limit of its own, such as a pod's. NoQuota ends the throttle.
//
// children maps each child cgroup to its own quota. cgroup v1 refuses a child whose quota exceeds its parent's
// (Documentation/scheduler/sched-bwc.rst), so there Throttle lowers the children too, and NoQuota restores them.
func (g Group) Throttle(quota int64, children map[Group]int64) error {
	// Remove the parent's quota first, so that the children fit under it at every moment.
	if err := g.SetQuota(NoQuota); err != nil {
		return err
	}
	if !g.v2 {
		for child, own := range children {
			if err := child.SetQuota(childQuota(own, quota)); err != nil {
				return err
			}
		}
	}
	if quota < 0 {
		return nil
	}
	if _, err := os.Stat(g.quotaFile()); err != nil {
		return errors.New("the kernel can't limit CPU time, or the cgroup has no cpu controller")
	}
	// Use the shortest period that the kernel allows for this quota. A process that has used up its quota waits for the
	// next period, and so do its clients.
	period := max(throttlePeriod, Period*MinQuota/quota)
	quota = (quota*period + Period - 1) / Period // rounded up, so that the children still fit on v1
	if g.v2 {
		return set(g.quotaFile(), fmt.Sprintf("%d %d", quota, period))
	}
	if err := set(g.periodFile(), strconv.FormatInt(period, 10)); err != nil {
		return err
	}
	return g.SetQuota(quota)
}

// childQuota caps a child's quota at its parent's. A child without a quota gets none, because it would then also have to
// wait for its own, longer period.
func childQuota(own, parent int64) int64 {
	if parent < 0 {
		return own
	}
	return min(own, parent)
}

// CPUTime returns the CPU time that the cgroup's processes have used since it was created.
func (g Group) CPUTime() (time.Duration, error) {
	name, key, unit := "cpuacct.usage", "", time.Nanosecond
	if g.v2 {
		name, key, unit = "cpu.stat", "usage_usec ", time.Microsecond
	}
	path := filepath.Join(g.Dir("cpuacct"), name)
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

func (g Group) weightFile() string { return g.cpuFile("cpu.shares", "cpu.weight") }
func (g Group) quotaFile() string  { return g.cpuFile("cpu.cfs_quota_us", "cpu.max") }

func (g Group) cpuFile(v1, v2 string) string {
	if g.v2 {
		return filepath.Join(g.Dir("cpu"), v2)
	}
	return filepath.Join(g.Dir("cpu"), v1)
}

// set writes a cgroup file. It does nothing if the kernel has no such file, or the cgroup is gone.
func set(path, value string) error {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err == nil {
		_, err = f.WriteString(value)
		err = errors.Join(err, f.Close())
	}
	if Gone(err) {
		return nil
	}
	return err
}
