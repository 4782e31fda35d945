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

// Programs size themselves by the limits that they find in their control group: Java and MongoDB their memory, Go its threads. So each
// container sees its own, read-only, where every engine shows it, as the root of a cgroup namespace.

// cgroupPoint is where a container sees it.
const cgroupPoint = "/sys/fs/cgroup"

// cgroupMount is one of the mounts in which a container sees its cgroup.
type cgroupMount struct {
	point string
	name  string // in a dump
}

// cgroupMounts are those of a container that starts on a host with version 2, or with version 1: a directory there, and in it the
// hierarchies without which Java looks no further (src/hotspot/os/linux/cgroupSubsystem_linux.cpp in OpenJDK's source).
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

// cgroupSources are what these mounts show of a container here, by their names. A pod keeps its mounts when it moves between hosts
// of both versions; where they can't show anything they are empty.
func (r *Runtime) cgroupSources(uid, container string) map[string]string {
	none, own := r.noCgroups(), r.cgroups.container(uid, container)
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

// noCgroups is a directory with an empty one for each hierarchy.
func (r *Runtime) noCgroups() string { return filepath.Join(r.config.RunDir, "cgroups") }

// makeNoCgroups makes it as a file system of its own that nobody can write: containers see it.
func (r *Runtime) makeNoCgroups() error {
	dir := r.noCgroups()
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
	if err := unmount(dir); err != nil { // what an agent has left that was killed in between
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

// showCgroup are the mounts of a container that starts here and has those volumes.
func (r *Runtime) showCgroup(uid, container string, volumes []specs.Mount) []specs.Mount {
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

// shownCgroup are the mounts that a container has, wherever it started; none if it did under a drover that made none.
func shownCgroup(pid int, volumes []specs.Mount) ([]cgroupMount, error) {
	if hidden(cgroupPoint, volumes) {
		return nil, nil
	}
	for _, v2 := range []bool{false, true} {
		mounts := cgroupMounts(v2)
		last := mounts[len(mounts)-1] // version 2 has none where version 1 has it, so that is looked for first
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

// hidden tells whether one of the volumes lies over a path.
func hidden(path string, volumes []specs.Mount) bool {
	return slices.ContainsFunc(volumes, func(m specs.Mount) bool {
		below, err := filepath.Rel(m.Destination, path)
		return err == nil && filepath.IsLocal(below)
	})
}
