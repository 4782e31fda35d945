package cgroup

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// Limits are a cgroup's limits on CPU time and memory, as the kernel shows them. A value is empty if it was not read.
type Limits struct {
	Period string `json:"period,omitempty"` // only on v1
	Quota  string `json:"quota,omitempty"`
	Weight string `json:"weight,omitempty"`
	Memory string `json:"memory,omitempty"`
}

// Limits reads the limits of a cgroup that someone else has set up, so that [Group.SetLimits] can bring them back.
func (g Group) Limits() Limits {
	read := func(file string) string {
		value, _ := os.ReadFile(file) // the controller may be missing
		return strings.TrimSpace(string(value))
	}
	return Limits{Period: read(g.periodFile()), Quota: read(g.quotaFile()), Weight: read(g.weightFile()), Memory: read(g.memoryFile())}
}

// SetLimits sets those of the limits that are not empty. It does nothing if the cgroup is gone.
func (g Group) SetLimits(l Limits) error {
	for _, s := range [][2]string{{g.periodFile(), l.Period}, {g.quotaFile(), l.Quota}, {g.weightFile(), l.Weight}, {g.memoryFile(), l.Memory}} {
		if s[1] == "" {
			continue
		}
		if err := set(s[0], s[1]); err != nil {
			return err
		}
	}
	return nil
}

// CPUQuota returns the quota in microseconds per [Period], or NoQuota.
func (l Limits) CPUQuota() int64 {
	var quota, period int64
	if _, err := fmt.Sscan(l.Quota+" "+l.Period, &quota, &period); err != nil || quota <= 0 || period <= 0 { // such as "max" or -1
		return NoQuota
	}
	return quota * Period / period
}

// LiftCPU removes the cgroup's CPU quota, and gives it the highest weight.
func (g Group) LiftCPU() error { return errors.Join(g.SetShares(MaxShares), g.SetQuota(NoQuota)) }

// LiftMemory removes the cgroup's memory limit.
func (g Group) LiftMemory() error {
	if g.v2 {
		return set(g.memoryFile(), "max")
	}
	return set(g.memoryFile(), "-1")
}

func (g Group) periodFile() string { return filepath.Join(g.Dir("cpu"), "cpu.cfs_period_us") }

func (g Group) memoryFile() string {
	if g.v2 {
		return filepath.Join(g.Dir("memory"), "memory.max")
	}
	return filepath.Join(g.Dir("memory"), "memory.limit_in_bytes")
}
