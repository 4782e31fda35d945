// Package filelock finds the file locks that mappings hold, and describes them for CRIU's restore.
//
// A flock, an OFD lock or a lease belongs to an open file, which a mapping keeps open after its descriptor is closed. CRIU sees
// only the locks of descriptors. /proc/locks has the others, but does not say which mapping holds them.
package filelock

import (
	"fmt"
	"maps"
	"slices"

	"github.com/drover-mesh/drover/agent/internal/driver/process"
	"github.com/drover-mesh/drover/agent/internal/kernelstate"
	"github.com/drover-mesh/drover/agent/internal/preserve"
	"github.com/drover-mesh/drover/state"
)

// Report is the result of a search.
type Report struct {
	Harms []preserve.Harm
	Notes []string
	Uses  []preserve.Use

	holders []*holder
}

// holder is the mappings that a container has of one open file.
type holder struct {
	container, path string
	open            kernelstate.OpenFile // 0 if the kernel can't tell
	base            uint64               // then the address of the file's first byte, which fork and mprotect keep
	mappings        []mapping
	locks           []lock // those without a descriptor
}

type mapping struct {
	pid     int
	address uint64
	fd      int // of the same process and open file, from which CRIU can map it again; or -1
}

// Finder searches a pod. Reading /proc/locks waits for an RCU grace period, so each search takes some milliseconds.
type Finder struct {
	Cgroups process.Cgroups
	Pod     state.Pod
	Kernel  *kernelstate.Reader // may be nil
}

// Any reports whether the pod maps a file that has such a lock, with or without a descriptor.
func (f Finder) Any() (bool, error) {
	locks, err := hostLocks()
	if err != nil {
		return false, err
	}
	mapped, err := f.mappedFiles(locks, &openFiles{})
	return len(mapped) > 0, err
}

// Frozen searches a frozen pod.
func (f Finder) Frozen() (r Report, err error) {
	locks, err := hostLocks()
	if err != nil {
		return r, err
	}
	open := &openFiles{kernel: f.Kernel, byPID: map[int]kernelstate.OpenFiles{}}
	mapped, err := f.mappedFiles(locks, open)
	if err != nil || len(mapped) == 0 {
		return r, err
	}
	maps.DeleteFunc(locks, func(l lock, _ int) bool { return len(mapped[l.file]) == 0 })
	described, err := dropDescribed(locks, process.IDs(f.Cgroups, f.Pod))
	if err != nil {
		return r, err
	}
	for l, descriptors := range described {
		for _, d := range descriptors {
			files, err := open.of(d.PID)
			if err != nil {
				return r, err
			}
			mapped[l.file] = r.link(files.ByDescriptor[uint64(d.FD)], mapped[l.file])
		}
	}
	for l, n := range locks {
		if candidates := mapped[l.file]; len(candidates) > 0 {
			r.assign(l, n, candidates)
		}
	}
	slices.Sort(r.Notes)
	r.Notes = slices.Compact(r.Notes)
	return r, nil
}

// Running searches a pod that runs. A lock that it releases during one search seems to have no descriptor.
func (f Finder) Running() (r Report, err error) {
	const searches = 8
	for range searches {
		if r, err = f.Frozen(); err != nil || len(r.Harms)+len(r.Uses) == 0 {
			break
		}
	}
	return r, err
}

// link keeps the mappings of a locked descriptor's open file with that descriptor. It returns the holders that may be of other open files.
func (r *Report) link(locked kernelstate.OpenFile, holders []*holder) (others []*holder) {
	for _, h := range holders {
		if h.open == locked && slices.ContainsFunc(h.mappings, func(m mapping) bool { return m.fd < 0 }) {
			r.Notes = append(r.Notes, fmt.Sprintf("container %s maps and locks %s: once its descriptors are closed, the lock can end before the mapping does", h.container, h.path))
		}
		if h.open == locked && locked != 0 {
			r.holders = append(r.holders, h)
		} else {
			others = append(others, h)
		}
	}
	return others
}

// assign gives n equal locks to the mappings that hold them, if only n can.
func (r *Report) assign(l lock, n int, candidates []*holder) {
	ofTaker := slices.DeleteFunc(slices.Clone(candidates), func(h *holder) bool {
		return !slices.ContainsFunc(h.mappings, func(m mapping) bool { return m.pid == l.pid })
	})
	if len(ofTaker) > 0 {
		candidates = ofTaker
	}
	who := "container " + candidates[0].container
	if len(candidates) > n {
		r.Harms = append(r.Harms, preserve.Harm{
			Name:   preserve.Finding(preserve.MappedLocks),
			Reason: fmt.Sprintf("%s has a lock on %s that one of %d mappings holds, and Linux does not say which: the lock would be lost", who, candidates[0].path, len(candidates)),
		})
		return
	}
	r.Uses = []preserve.Use{{Kind: preserve.MappedLocks, Who: who}}
	for _, h := range candidates {
		if h.locks = append(h.locks, l); len(h.locks) == 1 {
			r.holders = append(r.holders, h)
		}
	}
}
