package runc

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	specs "github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"
)

// Programs size themselves by the limits they find in their cgroup: Java and MongoDB their memory, Go its threads. So
// each container sees its own cgroup, read-only and at the usual path, as the root of a cgroup namespace.

// CgroupPoint is where a container sees its cgroup.
const CgroupPoint = "/sys/fs/cgroup"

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
		return []cgroupMount{{CgroupPoint, "cgroup2"}}
	}
	mounts := []cgroupMount{{CgroupPoint, "cgroup1"}}
	for _, controller := range CgroupControllers() {
		mounts = append(mounts, cgroupMount{filepath.Join(CgroupPoint, controller), "cgroup1/" + controller})
	}
	return mounts
}

// CgroupControllers returns the hierarchies of cgroup v1 that a container sees.
func CgroupControllers() []string { return []string{"cpu", "cpuacct", "cpuset", "memory"} }

// CgroupView is what a container sees of its cgroup.
type CgroupView struct {
	Path  string // of the cgroup, from the root of each hierarchy
	Empty string // a directory with an empty subdirectory for each of [CgroupControllers]
}

// Unified reports whether this host has only cgroup v2.
func Unified() bool {
	var fs unix.Statfs_t
	return unix.Statfs(CgroupPoint, &fs) == nil && fs.Type == unix.CGROUP2_SUPER_MAGIC
}

// Sources maps the name of each cgroup mount to its source on this host. A pod keeps its mounts when it moves between v1 and v2
// hosts; a mount for the other version gets an empty directory.
func (v CgroupView) Sources() map[string]string {
	sources, v2 := map[string]string{"cgroup1": v.Empty, "cgroup2": v.Empty}, Unified()
	if v2 {
		sources["cgroup2"] = filepath.Join(CgroupPoint, v.Path)
	}
	for _, controller := range CgroupControllers() {
		source := filepath.Join(v.Empty, controller)
		if _, err := os.Stat(filepath.Join(CgroupPoint, controller, "cgroup.procs")); !v2 && err == nil {
			source = filepath.Join(CgroupPoint, controller, v.Path)
		}
		sources["cgroup1/"+controller] = source
	}
	return sources
}

// Mounts returns the cgroup mounts for a container that starts on this host with the given volumes.
func (v CgroupView) Mounts(volumes []specs.Mount) []specs.Mount {
	if Hidden(CgroupPoint, volumes) {
		return nil
	}
	sources := v.Sources()
	var mounts []specs.Mount
	for _, m := range cgroupMounts(Unified()) {
		mounts = append(mounts, specs.Mount{
			Destination: m.point, Type: "bind", Source: sources[m.name],
			Options: []string{"bind", "rprivate", "ro", "nosuid", "nodev", "noexec"},
		})
	}
	return mounts
}

// ExistingCgroupMounts maps the cgroup mount points of a running container to their names in a dump, wherever it started. The map
// is empty if an older drover started the container without them.
func ExistingCgroupMounts(pid int, volumes []specs.Mount) (map[string]string, error) {
	names := map[string]string{}
	if Hidden(CgroupPoint, volumes) {
		return names, nil
	}
	for _, v2 := range []bool{false, true} {
		mounts := cgroupMounts(v2)
		last := mounts[len(mounts)-1] // only v1 has this mount, so v1 is checked first
		mounted, err := IsMount(filepath.Join("/proc", fmt.Sprint(pid), "root", last.point))
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return nil, err
		}
		if mounted {
			for _, m := range mounts {
				names[m.point] = m.name
			}
			break
		}
	}
	return names, nil
}
