package filelock

import (
	"slices"

	"github.com/drover-mesh/drover/agent/internal/driver/process"
	"github.com/drover-mesh/drover/agent/internal/kernelstate"
)

// openFiles asks the kernel once for each process. Without a kernel it knows nothing.
type openFiles struct {
	kernel *kernelstate.Reader
	byPID  map[int]kernelstate.OpenFiles
}

func (o *openFiles) of(pid int) (files kernelstate.OpenFiles, err error) {
	files, known := o.byPID[pid]
	if !known && o.kernel != nil {
		files, err = o.kernel.OpenFiles(pid)
		o.byPID[pid] = files
	}
	return files, err
}

// mappedFiles returns the pod's mappings of locked files.
func (f Finder) mappedFiles(locks map[lock]int, open *openFiles) (map[fileID][]*holder, error) {
	locked, found := map[fileID]bool{}, map[fileID][]*holder{}
	for l := range locks {
		locked[l.file] = true
	}
	return found, process.Each(f.Cgroups, f.Pod, func(container string, pid int) error {
		all, err := process.Mappings(pid)
		for _, m := range all {
			if file := (fileID{m.Device, m.Inode}); locked[file] {
				files, err := open.of(pid)
				if err != nil {
					return err
				}
				found[file] = merge(found[file], holderOf(container, pid, m, files))
			}
		}
		return err
	})
}

// holderOf returns a holder with one mapping.
func holderOf(container string, pid int, m process.Mapping, files kernelstate.OpenFiles) *holder {
	address, offset := m.Position()
	h := &holder{container: container, path: m.Path, open: files.ByAddress[address], mappings: []mapping{{pid, address, -1}}}
	if h.open == 0 {
		h.base = address - offset
	}
	for fd, open := range files.ByDescriptor {
		if open == h.open && m.Shared { // CRIU restores private mappings before the descriptors
			h.mappings[0].fd = int(fd)
		}
	}
	return h
}

func merge(all []*holder, h *holder) []*holder {
	at := slices.IndexFunc(all, func(o *holder) bool { return o.container == h.container && o.open == h.open && o.base == h.base })
	if at < 0 {
		return append(all, h)
	}
	all[at].mappings = append(all[at].mappings, h.mappings...)
	return all
}
