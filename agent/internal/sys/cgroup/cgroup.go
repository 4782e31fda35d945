// Package cgroup freezes, throttles and lists the processes of a control group, on cgroup v1 and v2. It knows nothing
// about pods, so every pod driver can use it.
//
// The files it uses are described in the kernel's Documentation/admin-guide/cgroup-v2.rst and cgroup-v1/.
package cgroup

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"
)

// Root is where the cgroup file systems are mounted.
const Root = "/sys/fs/cgroup"

// Unified reports whether root is a cgroup v2 mount. A hybrid host counts as v1, because its controllers are v1's.
func Unified(root string) bool {
	var fs unix.Statfs_t
	return unix.Statfs(root, &fs) == nil && fs.Type == unix.CGROUP2_SUPER_MAGIC
}

// A Group is one cgroup. On v1 it stands for the same path in every controller's hierarchy.
type Group struct {
	root, path string
	v2         bool
}

// At returns the cgroup at a path relative to Root, such as /drover/UID. The cgroup need not exist.
func At(path string) Group { return Group{root: Root, path: path, v2: Unified(Root)} }

// Dir returns the directory that holds a controller's files for the cgroup.
func (g Group) Dir(controller string) string {
	if g.v2 {
		return filepath.Join(g.root, g.path)
	}
	return filepath.Join(g.root, controller, g.path)
}

// Remove deletes the cgroup from every hierarchy that has it. The cgroup must be empty.
func (g Group) Remove() error {
	dirs := []string{filepath.Join(g.root, g.path)}
	entries, err := os.ReadDir(g.root)
	if err != nil {
		return err
	}
	for _, e := range entries {
		dirs = append(dirs, filepath.Join(g.root, e.Name(), g.path))
	}
	for _, dir := range dirs {
		for deadline := time.Now().Add(time.Second); ; pause(time.Millisecond) {
			err := unix.Rmdir(dir)
			if errors.Is(err, unix.EBUSY) && time.Now().Before(deadline) { // the last task is still being reaped
				continue
			}
			if err != nil && !errors.Is(err, unix.ENOENT) && !errors.Is(err, unix.ENOTDIR) {
				return fmt.Errorf("removing cgroup %s: %w", dir, err)
			}
			break
		}
	}
	return nil
}

// pause sleeps for a time that may be too short for Go's timers, whose resolution is about 1 ms.
func pause(d time.Duration) {
	t := unix.NsecToTimespec(d.Nanoseconds())
	_ = unix.Nanosleep(&t, nil)
}
