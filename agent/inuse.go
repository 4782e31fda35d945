package agent

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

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
func (h *host) filesInUse(p state.Pod, open bool) (inUse, error) {
	u := inUse{paths: map[string]bool{}, names: map[string]bool{}}
	if open {
		u.open = volumes.Inodes{}
	}
	err := h.eachProcess(p, u.add)
	return u, err
}

// storesToFiles says whether a pod has a file of a disk mapped that it may store to, now or when it has changed the mapping's protection.
func (h *host) storesToFiles(p state.Pod, trees []tree) (stores bool, err error) {
	dirs := dirsOf(trees)
	err = h.eachProcess(p, func(container string, pid int) error {
		all, err := mappedFiles(pid)
		stores = stores || slices.ContainsFunc(all, func(m mappedFile) bool { return m.mayStore(pid, dirs[rootTrees+container]) })
		return err
	})
	return stores, err
}

func (h *host) eachProcess(p state.Pod, look func(container string, pid int) error) error {
	for _, c := range p.Containers {
		pids, err := processes(h.runtime.Freezer(p.UID, c.Name).Path())
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
		for _, pid := range pids {
			if err := look(c.Name, pid); err != nil && !errors.Is(err, os.ErrNotExist) && !errors.Is(err, unix.ESRCH) && !errors.Is(err, os.ErrPermission) { // as it ends
				return fmt.Errorf("looking for the files that a pod uses: %w", err)
			}
		}
	}
	return nil
}

// mappedFile is a line of proc_pid_maps(5) that has a path.
type mappedFile struct {
	addresses        string // 7f00-7f01
	writable, shared bool
	inode            uint64
	path             string // with \012 for a newline, and " (deleted)" if it is
}

// mappedFiles lists those of a process. There are hundreds, and a pod stands still meanwhile: so no line makes garbage.
func mappedFiles(pid int) ([]mappedFile, error) {
	data, err := os.ReadFile(fmt.Sprintf("/proc/%d/maps", pid))
	maps := string(data)
	all := make([]mappedFile, 0, strings.Count(maps, "\n"))
	for line := range strings.Lines(maps) {
		var fields [5]string // 7f00-7f01 rw-s 00000000 08:01 42    /var/lib/file
		for i := range fields {
			fields[i], line, _ = strings.Cut(line, " ")
		}
		if path := strings.TrimLeft(line, " "); strings.HasPrefix(path, "/") {
			inode, _ := strconv.ParseUint(fields[4], 10, 64) // no file has 0
			all = append(all, mappedFile{fields[0], fields[1][1] == 'w', fields[1][3] == 's', inode, strings.TrimSuffix(path, "\n")})
		}
	}
	return all, err
}

// mayStore is storesToFiles of one mapping, in a container with that upper.
func (m mappedFile) mayStore(pid int, upper string) bool {
	var fs unix.Statfs_t
	switch {
	case !m.shared:
		return false
	case unix.Statfs(fmt.Sprintf("/proc/%d/map_files/%s", pid, m.addresses), &fs) != nil:
		return true
	case fs.Type == unix.OVERLAYFS_SUPER_MAGIC && !m.writable && !strings.HasSuffix(m.path, " (deleted)") && !strings.Contains(m.path, `\`):
		// Most programs map files of their image so. One that was opened for writing has been copied to the upper.
		_, err := os.Lstat(filepath.Join(upper, m.path))
		return !errors.Is(err, os.ErrNotExist)
	}
	return fs.Type != unix.TMPFS_MAGIC && fs.Type != unix.HUGETLBFS_MAGIC
}

func (u inUse) add(container string, pid int) error {
	all, err := mappedFiles(pid)
	if err != nil {
		return err
	}
	for _, m := range all {
		if m.writable && m.shared {
			u.paths[rootTrees+container+m.path], u.names[filepath.Base(m.path)] = true, true
		}
		if u.open != nil {
			u.open[m.inode] = true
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
func (u inUse) mappedIn(t tree) func(path string) bool {
	if t.isRoot() {
		return func(path string) bool { return u.paths[t.name+"/"+path] }
	}
	return func(path string) bool { return u.names[filepath.Base(path)] }
}
