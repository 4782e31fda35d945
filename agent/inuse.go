package agent

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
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
	for _, c := range p.Containers {
		pids, err := processes(h.runtime.Freezer(p.UID, c.Name).Path())
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return u, err
		}
		for _, pid := range pids {
			if err := u.add(c.Name, pid); err != nil && !errors.Is(err, os.ErrNotExist) && !errors.Is(err, unix.ESRCH) && !errors.Is(err, os.ErrPermission) { // as it ends
				return u, fmt.Errorf("looking for the files that a pod uses: %w", err)
			}
		}
	}
	return u, nil
}

func (u inUse) add(container string, pid int) error {
	maps, err := os.ReadFile(fmt.Sprintf("/proc/%d/maps", pid))
	if err != nil {
		return err
	}
	for line := range strings.Lines(string(maps)) { // 7f00-7f01 rw-s 00000000 08:01 42    /var/lib/file
		about, path, named := strings.Cut(strings.TrimSuffix(line, "\n"), "/")
		fields := strings.Fields(about)
		if !named || len(fields) < 5 {
			continue
		}
		if fields[1][1] == 'w' && fields[1][3] == 's' {
			u.paths[rootTrees+container+"/"+path], u.names[filepath.Base(path)] = true, true
		}
		if inode, err := strconv.ParseUint(fields[4], 10, 64); err == nil && u.open != nil {
			u.open[inode] = true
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
