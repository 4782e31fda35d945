package filesync

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/process"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/volumes"
)

// inUse are the files that a pod can write without a trace, in their times or in what the kernel tells.
type inUse struct {
	open  volumes.Inodes  // or mapped; nil if nobody has asked
	paths map[string]bool // mapped shared and writable: the tree of the container's root, and the path in the container
	names map[string]bool // the last elements of those
}

// filesInUse looks at the processes of a pod, and at each of their descriptors if open is set.
func (s *Syncer) filesInUse(p state.Pod, open bool) (inUse, error) {
	u := inUse{paths: map[string]bool{}, names: map[string]bool{}}
	if open {
		u.open = volumes.Inodes{}
	}
	err := process.Each(s.Driver, p, u.add)
	return u, err
}

// storesToFiles says whether a pod has a file of a disk mapped that it may store to, now or when it has changed the mapping's protection.
func (s *Syncer) storesToFiles(p state.Pod, trees []driver.Dir) (stores bool, err error) {
	dirs := Paths(trees)
	err = process.Each(s.Driver, p, func(container string, pid int) error {
		all, err := process.Mappings(pid)
		stores = stores || slices.ContainsFunc(all, func(m process.Mapping) bool { return m.MayStore(pid, dirs[driver.RootPrefix+container]) })
		return err
	})
	return stores, err
}

func (u inUse) add(container string, pid int) error {
	all, err := process.Mappings(pid)
	if err != nil {
		return err
	}
	for _, m := range all {
		if m.Writable && m.Shared {
			u.paths[driver.RootPrefix+container+m.Path], u.names[filepath.Base(m.Path)] = true, true
		}
		if u.open != nil {
			u.open[m.Inode] = true
		}
	}
	if u.open == nil {
		return nil
	}
	return u.addOpen(pid)
}

func (u inUse) addOpen(pid int) error {
	dir, err := os.Open(fmt.Sprintf("/proc/%d/fd", pid))
	if err != nil {
		return err
	}
	defer dir.Close()
	names, err := dir.Readdirnames(-1)
	for _, name := range names {
		var st unix.Stat_t
		if unix.Fstatat(int(dir.Fd()), name, &st, 0) == nil && st.Mode&unix.S_IFMT != unix.S_IFDIR { // else closed just now
			u.open[st.Ino] = true
		}
	}
	return err
}

// mappedIn says whether a file of a tree is mapped shared and writable. Where a volume is mounted, or which part of it, isn't looked up: a file of
// that name is taken for it.
func (u inUse) mappedIn(t driver.Dir) func(path string) bool {
	if t.IsRoot() {
		return func(path string) bool { return u.paths[t.Name+"/"+path] }
	}
	return func(path string) bool { return u.names[filepath.Base(path)] }
}
