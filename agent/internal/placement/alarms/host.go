package alarms

import (
	"path"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/sys/cgroup"
	"github.com/drover-mesh/drover/state"
)

// The resources, which are also the names of their alarms.
const (
	memory = "memory"
	disk   = "disk"
)

// A Gauge is a resource that can run out.
type Gauge struct {
	Resource    string
	Where       string // for people, and unique
	Free, Total int64
}

// A Reading is what a host measures at one moment. It leaves out what the kernel doesn't provide.
type Reading struct {
	Gauges []Gauge
	// Stalls is the percentage of the last minute in which all tasks waited, for "memory" and "io".
	Stalls map[string]float64
}

// Host measures this machine.
type Host struct {
	Proc         string // where procfs is mounted
	StateDir     string
	CgroupParent string
	// Cgroup returns the freezer directory of a container.
	Cgroup func(uid, container string) string
}

// Read implements [Sensors].
func (h Host) Read() Reading {
	r := Reading{Stalls: map[string]float64{}}
	if proc, err := procfs.NewFS(h.Proc); err == nil {
		if m, err := proc.Meminfo(); err == nil && m.MemAvailableBytes != nil && m.MemTotalBytes != nil {
			r.Gauges = append(r.Gauges, Gauge{memory, "on the host", int64(*m.MemAvailableBytes), int64(*m.MemTotalBytes)})
		}
		for _, resource := range []string{memory, "io"} {
			if stalls, err := proc.PSIStatsForResource(resource); err == nil && stalls.Full != nil {
				r.Stalls[resource] = stalls.Full.Avg60
			}
		}
	}
	for dir, below := h.CgroupParent, ""; dir != below; dir, below = path.Dir(dir), dir {
		group := cgroup.At(dir)
		if limit, ok := group.MemoryLimit(); ok {
			if used, err := group.Unreclaimable(); err == nil {
				r.Gauges = append(r.Gauges, Gauge{memory, "in cgroup " + dir, max(limit-used, 0), limit})
			}
		}
	}
	var fs unix.Statfs_t
	if unix.Statfs(h.StateDir, &fs) == nil {
		r.Gauges = append(r.Gauges, Gauge{disk, "for the state directory", int64(fs.Bavail) * fs.Bsize, int64(fs.Blocks) * fs.Bsize})
	}
	return r
}

// PodMemory implements [Sensors].
func (h Host) PodMemory(p state.Pod) (bytes int64) {
	for _, c := range p.Containers {
		if group, ok := cgroup.OfFreezer(h.Cgroup(p.UID, c.Name)); ok {
			used, _ := group.Unreclaimable() // a container that doesn't run has no cgroup
			bytes += used
		}
	}
	return bytes
}
