package lab

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/internal/task"
)

// hierarchies are the mount points of the cgroup hierarchies, v1 and v2, each once.
type hierarchies []string

// cgroupRoot is below which they are mounted everywhere.
const cgroupRoot = "/sys/fs/cgroup"

// openHierarchies finds the hierarchies of the caller's mount namespace.
func openHierarchies() (hierarchies, error) {
	mounts, err := mountinfo.GetMounts(mountinfo.PrefixFilter(cgroupRoot))
	if err != nil {
		return nil, fmt.Errorf("reading the mounts: %w", err)
	}
	var points hierarchies
	seen := map[[2]int]bool{}
	for _, m := range mounts {
		device := [2]int{m.Major, m.Minor}
		if (m.FSType == "cgroup" || m.FSType == "cgroup2") && !seen[device] {
			seen[device] = true
			points = append(points, m.Mountpoint)
		}
	}
	return points, nil
}

// make makes the cgroup at path, and those above it, in every hierarchy, fit for processes.
func (h hierarchies) make(path string) error {
	if len(h) == 0 {
		return errors.New("no cgroup hierarchy is mounted: mount one at " + cgroupRoot)
	}
	for _, point := range h {
		dir := point
		for name := range strings.SplitSeq(strings.Trim(path, "/"), "/") {
			parent := dir
			dir = filepath.Join(dir, name)
			if err := os.Mkdir(dir, 0o755); err != nil && !errors.Is(err, fs.ErrExist) {
				return fmt.Errorf("making cgroup %s: %w", dir, err)
			}
			if err := inheritCpuset(parent, dir); err != nil {
				return err
			}
		}
	}
	return nil
}

// inheritCpuset fills in what a cpuset of cgroup v1 needs before it takes a process
// (Documentation/admin-guide/cgroup-v1/cpusets.rst).
func inheritCpuset(parent, dir string) error {
	for _, name := range []string{"cpuset.cpus", "cpuset.mems"} {
		value, err := os.ReadFile(filepath.Join(dir, name))
		if errors.Is(err, fs.ErrNotExist) || len(strings.TrimSpace(string(value))) > 0 {
			continue
		}
		if value, err = os.ReadFile(filepath.Join(parent, name)); err != nil {
			continue // the root of cgroup v2 has none, and needs none
		}
		if len(strings.TrimSpace(string(value))) == 0 {
			continue
		}
		if err := os.WriteFile(filepath.Join(dir, name), value, 0); err != nil {
			return fmt.Errorf("setting %s of %s: %w", name, dir, err)
		}
	}
	return nil
}

// delegate gives the children of the cgroup at path all controllers that it has, in v2. It must hold no process itself
// (cgroups(7), "no internal processes"). What can't be given, pods will miss, and their own agent says so.
func (h hierarchies) delegate(path string) {
	for _, point := range h {
		dir := filepath.Join(point, path)
		controllers, err := os.ReadFile(filepath.Join(dir, "cgroup.controllers"))
		if err != nil {
			continue
		}
		for name := range strings.FieldsSeq(string(controllers)) {
			_ = os.WriteFile(filepath.Join(dir, "cgroup.subtree_control"), []byte("+"+name), 0)
		}
	}
}

// favour gives the cgroup at path so many times the usual share of busy cores, at most 100, if a hierarchy controls that.
func (h hierarchies) favour(path string, times int) {
	for _, point := range h {
		for file, usual := range map[string]int{"cpu.shares": 1024, "cpu.weight": 100} {
			_ = os.WriteFile(filepath.Join(point, path, file), []byte(strconv.Itoa(usual*min(times, 100))), 0)
		}
	}
}

// join moves this process into the cgroup at path in every hierarchy.
func (h hierarchies) join(path string) error {
	for _, point := range h {
		procs := filepath.Join(point, path, "cgroup.procs")
		if err := os.WriteFile(procs, []byte("0"), 0); err != nil {
			return fmt.Errorf("joining cgroup %s: %w", procs, err)
		}
	}
	return nil
}

// cgroupTree returns the cgroup at path in every hierarchy where it is, and all below it, children
// first.
func cgroupTree(path string) ([]string, error) {
	points, err := openHierarchies()
	if err != nil {
		return nil, err
	}
	var dirs []string
	for _, point := range points {
		err := filepath.WalkDir(filepath.Join(point, path), func(dir string, entry fs.DirEntry, err error) error {
			if errors.Is(err, fs.ErrNotExist) {
				return nil // gone while we looked
			}
			if err == nil && entry.IsDir() {
				dirs = append(dirs, dir)
			}
			return err
		})
		if err != nil {
			return nil, fmt.Errorf("listing cgroups: %w", err)
		}
	}
	slices.Reverse(dirs)
	return dirs, nil
}

// destroyCgroup kills everything in the cgroup at path and below it, frozen or not, and removes it
// from every hierarchy. It tries until ctx ends.
func destroyCgroup(ctx context.Context, path string) error {
	for {
		dirs, err := cgroupTree(path)
		if err != nil || len(dirs) == 0 {
			return err
		}
		for _, dir := range dirs {
			killCgroup(dir)
		}
		for _, dir := range dirs { // only now: what is thawed is dead before it runs
			thawCgroup(dir)
		}
		var stuck error
		for _, dir := range dirs {
			if err := os.Remove(dir); err != nil && !errors.Is(err, fs.ErrNotExist) {
				stuck = err
			}
		}
		if stuck == nil {
			continue
		}
		if task.Pause(ctx, 20*time.Millisecond) != nil {
			return fmt.Errorf("removing cgroup %s: %w", path, stuck)
		}
	}
}

// killCgroup sends SIGKILL to all processes of one cgroup. Pids are read and signalled in one go;
// that one of them ends and its number is given away in between is possible and very improbable.
func killCgroup(dir string) {
	if os.WriteFile(filepath.Join(dir, "cgroup.kill"), []byte("1"), 0) == nil {
		return
	}
	procs, err := os.ReadFile(filepath.Join(dir, "cgroup.procs"))
	if err != nil {
		return
	}
	for _, field := range strings.Fields(string(procs)) {
		if pid, err := strconv.Atoi(field); err == nil && pid > 1 && pid != os.Getpid() {
			_ = unix.Kill(pid, unix.SIGKILL)
		}
	}
}

func thawCgroup(dir string) {
	for name, value := range map[string]string{"freezer.state": "THAWED", "cgroup.freeze": "0"} {
		path := filepath.Join(dir, name)
		if _, err := os.Stat(path); err == nil {
			_ = os.WriteFile(path, []byte(value), 0)
		}
	}
}
