package pod

import (
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/internal/runc"
)

// cgroupView returns what a container sees of its cgroup.
func (r *Runtime) cgroupView(uid, container string) runc.CgroupView {
	return runc.CgroupView{Path: r.cgroups.container(uid, container), Empty: r.emptyCgroups()}
}

// emptyCgroups returns a directory with an empty subdirectory for each hierarchy.
func (r *Runtime) emptyCgroups() string { return filepath.Join(r.config.RunDir, "cgroups") }

// makeEmptyCgroups creates that directory as a read-only file system of its own, because containers can see it.
func (r *Runtime) makeEmptyCgroups() error {
	dir := r.emptyCgroups()
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	var fs unix.Statfs_t
	if err := unix.Statfs(dir, &fs); err != nil {
		return err
	}
	if mounted, err := runc.IsMount(dir); err != nil || mounted && fs.Flags&unix.ST_RDONLY != 0 {
		return err
	}
	if err := runc.Unmount(dir); err != nil { // left by an agent that was killed halfway
		return err
	}
	const flags = unix.MS_NOSUID | unix.MS_NODEV | unix.MS_NOEXEC
	if err := unix.Mount("cgroups", dir, "tmpfs", flags, "mode=755,size=4k"); err != nil {
		return fmt.Errorf("mounting %s: %w", dir, err)
	}
	for _, controller := range runc.CgroupControllers() {
		if err := os.Mkdir(filepath.Join(dir, controller), 0o755); err != nil {
			return err
		}
	}
	return unix.Mount("", dir, "", unix.MS_REMOUNT|unix.MS_RDONLY|flags, "")
}
