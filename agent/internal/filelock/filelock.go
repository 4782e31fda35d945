// Package filelock finds the file locks that only a mapping holds, and describes them for CRIU's restore.
//
// A flock, an OFD lock or a lease belongs to an open file, which a mapping keeps open after its descriptor is closed. CRIU sees
// only the locks of descriptors. /proc/locks has the others, but does not say which mapping holds them.
package filelock

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/drover-mesh/drover/agent/internal/preserve"
	"github.com/drover-mesh/drover/agent/internal/process"
	"github.com/drover-mesh/drover/state"
)

// Image is the file that configs/criu/mapped-locks.patch reads among a container's images.
const Image = "mapped-locks"

// Report is the result of [Find].
type Report struct {
	Any   bool // some mapped file has such a lock, with or without a descriptor
	Harms []preserve.Harm
	Uses  []preserve.Use

	holders []*holder
}

// holder is the mappings that stem from one call of mmap: those that fork has copied, and that mprotect has split.
type holder struct {
	container, path string
	base            uint64 // the address of the file's first byte
	mappings        []mapping
	locks           []lock
}

type mapping struct {
	pid     int
	address uint64
}

// Find inspects a frozen pod. Reading /proc/locks waits for an RCU grace period, so it takes some milliseconds.
func Find(cgroups process.Cgroups, p state.Pod) (Report, error) {
	locks, err := hostLocks()
	if err != nil {
		return Report{}, err
	}
	mapped, err := mappedFiles(cgroups, p, locks)
	if err != nil || len(mapped) == 0 {
		return Report{}, err
	}
	maps.DeleteFunc(locks, func(l lock, _ int) bool { return len(mapped[l.file]) == 0 })
	err = dropDescribed(locks, process.IDs(cgroups, p))
	r := Report{Any: true}
	for l, n := range locks {
		r.assign(l, n, mapped[l.file])
	}
	return r, err
}

// FindLasting is Find for a pod that runs. A lock that it releases during one search seems to have no descriptor.
func FindLasting(cgroups process.Cgroups, p state.Pod) (r Report, err error) {
	const searches = 8
	for range searches {
		if r, err = Find(cgroups, p); err != nil || len(r.Harms)+len(r.Uses) == 0 {
			break
		}
	}
	return r, err
}

// mappedFiles returns the pod's mappings of locked files.
func mappedFiles(cgroups process.Cgroups, p state.Pod, locks map[lock]int) (map[fileID][]*holder, error) {
	locked, found := map[fileID]bool{}, map[fileID][]*holder{}
	for l := range locks {
		locked[l.file] = true
	}
	return found, process.Each(cgroups, p, func(container string, pid int) error {
		all, err := process.Mappings(pid)
		for _, m := range all {
			file := fileID{m.Device, m.Inode}
			if !locked[file] {
				continue
			}
			address, offset := m.Position()
			at := slices.IndexFunc(found[file], func(h *holder) bool { return h.container == container && h.base == address-offset })
			if at < 0 {
				at, found[file] = len(found[file]), append(found[file], &holder{container: container, path: m.Path, base: address - offset})
			}
			found[file][at].mappings = append(found[file][at].mappings, mapping{pid, address})
		}
		return err
	})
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

// Save writes an [Image] for each container that has such locks, in the directory of its name. The pod must be frozen.
func (r Report) Save(images string) error {
	texts := map[string][]byte{}
	for _, h := range r.holders {
		text, err := h.encode(innerPID)
		if err != nil {
			return err
		}
		texts[h.container] = append(texts[h.container], text...)
	}
	for container, text := range texts {
		if err := os.WriteFile(filepath.Join(images, container, Image), text, 0o600); err != nil {
			return err
		}
	}
	return nil
}

func (h *holder) encode(inner func(pid int) (string, error)) ([]byte, error) {
	text := []byte("file\n")
	for _, l := range h.locks {
		text = fmt.Appendf(text, "lock %d %d %d %d\n", l.kind, l.mode, l.start, l.length)
	}
	for _, m := range h.mappings {
		pid, err := inner(m.pid)
		if err != nil {
			return nil, err
		}
		text = fmt.Appendf(text, "mapping %s %x\n", pid, m.address)
	}
	return text, nil
}
