package filesync

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/driver/process"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/volumes"
)

// inUse lists the files that a pod can write without a change of timestamp or a kernel notification.
type inUse struct {
	open  volumes.Inodes  // open or mapped files; nil if not requested
	paths map[string]bool // shared writable mappings: the name of the container's root directory plus the path in it
	names map[string]bool // the base names of those paths
}

// filesInUse scans the mappings of a pod's processes, and their descriptors if open is set. It includes the other writers of
// the pod's volumes.
func (s *Syncer) filesInUse(p state.Pod, open bool) (inUse, error) {
	u := inUse{paths: map[string]bool{}, names: map[string]bool{}}
	if open {
		u.open = volumes.Inodes{}
	}
	for _, writer := range append(s.Sharing.Writers(p), p) {
		if err := process.Each(s.Driver, writer, u.add); err != nil {
			return u, err
		}
	}
	return u, nil
}

// storesToFiles reports whether a pod can modify a file on disk through a mapping, now or after an mprotect.
func (s *Syncer) storesToFiles(p state.Pod, dirs []driver.Dir) (stores bool, err error) {
	paths := Paths(dirs)
	err = process.Each(s.Driver, p, func(container string, pid int) error {
		all, err := process.Mappings(pid)
		stores = stores || slices.ContainsFunc(all, func(m process.Mapping) bool { return m.MayStore(pid, paths[driver.RootPrefix+container]) })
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
		if unix.Fstatat(int(dir.Fd()), name, &st, 0) == nil && st.Mode&unix.S_IFMT != unix.S_IFDIR { // fails if it was just closed
			u.open[st.Ino] = true
		}
	}
	return err
}

// mappedIn returns a function that reports whether a file in t has a shared writable mapping. It does not resolve where a
// volume is mounted, so in a volume any file with the same base name matches.
func (u inUse) mappedIn(t driver.Dir) func(path string) bool {
	if t.IsRoot() {
		return func(path string) bool { return u.paths[t.Name+"/"+path] }
	}
	return func(path string) bool { return u.names[filepath.Base(path)] }
}
