package pod

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	specs "github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/cgroup"
)

// Programs size themselves by the limits they find in their cgroup: Java and MongoDB their memory, Go its threads. So
// each container sees its own cgroup, read-only and at the usual path, as the root of a cgroup namespace.

// cgroupPoint is where a container sees its cgroup.
const cgroupPoint = "/sys/fs/cgroup"

// cgroupMount is one of the mounts that show a container its cgroup.
type cgroupMount struct {
	point string
	name  string // identifies the mount in a dump
}

// cgroupMounts returns the mounts for a container that starts on a v2 or a v1 host. On v1 that is a directory holding
// the hierarchies that Java requires before it reads any limit (src/hotspot/os/linux/cgroupSubsystem_linux.cpp in
// OpenJDK).
func cgroupMounts(v2 bool) []cgroupMount {
	if v2 {
		return []cgroupMount{{cgroupPoint, "cgroup2"}}
	}
	mounts := []cgroupMount{{cgroupPoint, "cgroup1"}}
	for _, controller := range cgroupControllers() {
		mounts = append(mounts, cgroupMount{filepath.Join(cgroupPoint, controller), "cgroup1/" + controller})
	}
	return mounts
}

func cgroupControllers() []string { return []string{"cpu", "cpuacct", "cpuset", "memory"} }

// cgroupSources maps the name of each cgroup mount to its source on this host. A pod keeps its mounts when it moves
// between v1 and v2 hosts; a mount for the other version gets an empty directory.
func (r *Runtime) cgroupSources(uid, container string) map[string]string {
	none, own := r.emptyCgroups(), r.cgroups.container(uid, container)
	sources := map[string]string{"cgroup1": none, "cgroup2": none}
	if cgroup.Unified(cgroup.Root) {
		sources["cgroup2"] = filepath.Join(cgroup.Root, own)
	}
	for _, controller := range cgroupControllers() {
		source := filepath.Join(none, controller)
		if !cgroup.Unified(cgroup.Root) && hasController(cgroup.Root, controller) {
			source = filepath.Join(cgroup.Root, controller, own)
		}
		sources["cgroup1/"+controller] = source
	}
	return sources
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
	if mounted, err := isMount(dir); err != nil || mounted && fs.Flags&unix.ST_RDONLY != 0 {
		return err
	}
	if err := unmount(dir); err != nil { // left by an agent that was killed halfway
		return err
	}
	const flags = unix.MS_NOSUID | unix.MS_NODEV | unix.MS_NOEXEC
	if err := unix.Mount("cgroups", dir, "tmpfs", flags, "mode=755,size=4k"); err != nil {
		return fmt.Errorf("mounting %s: %w", dir, err)
	}
	for _, controller := range cgroupControllers() {
		if err := os.Mkdir(filepath.Join(dir, controller), 0o755); err != nil {
			return err
		}
	}
	return unix.Mount("", dir, "", unix.MS_REMOUNT|unix.MS_RDONLY|flags, "")
}

// newCgroupMounts returns the cgroup mounts for a container that starts on this host with the given volumes.
func (r *Runtime) newCgroupMounts(uid, container string, volumes []specs.Mount) []specs.Mount {
	if hidden(cgroupPoint, volumes) {
		return nil
	}
	sources := r.cgroupSources(uid, container)
	var mounts []specs.Mount
	for _, m := range cgroupMounts(cgroup.Unified(cgroup.Root)) {
		mounts = append(mounts, specs.Mount{
			Destination: m.point, Type: "bind", Source: sources[m.name],
			Options: []string{"bind", "rprivate", "ro", "nosuid", "nodev", "noexec"},
		})
	}
	return mounts
}

// existingCgroupMounts returns the cgroup mounts of a running container, wherever it started. It returns none if an
// older drover started the container without them.
func existingCgroupMounts(pid int, volumes []specs.Mount) ([]cgroupMount, error) {
	if hidden(cgroupPoint, volumes) {
		return nil, nil
	}
	for _, v2 := range []bool{false, true} {
		mounts := cgroupMounts(v2)
		last := mounts[len(mounts)-1] // only v1 has this mount, so v1 is checked first
		mounted, err := isMount(filepath.Join("/proc", fmt.Sprint(pid), "root", last.point))
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return nil, err
		}
		if mounted {
			return mounts, nil
		}
	}
	return nil, nil
}

// hidden reports whether one of the volumes is mounted over a path.
func hidden(path string, volumes []specs.Mount) bool {
	return slices.ContainsFunc(volumes, func(m specs.Mount) bool {
		below, err := filepath.Rel(m.Destination, path)
		return err == nil && filepath.IsLocal(below)
	})
}
