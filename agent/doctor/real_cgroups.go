package doctor

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// cgroupRoot is where every distribution mounts the cgroups.
const cgroupRoot = "/sys/fs/cgroup"

// Cgroups implements Host. It creates an empty cgroup, freezes and thaws it, and removes it.
func (Real) Cgroups() (Cgroups, error) {
	var st unix.Statfs_t
	if err := unix.Statfs(cgroupRoot, &st); err != nil {
		return Cgroups{}, fmt.Errorf("inspecting %s: %w", cgroupRoot, err)
	}
	if st.Type == unix.CGROUP2_SUPER_MAGIC {
		return unified()
	}
	return legacy()
}

func unified() (Cgroups, error) {
	controllers, err := os.ReadFile(filepath.Join(cgroupRoot, "cgroup.controllers"))
	if err != nil {
		return Cgroups{}, fmt.Errorf("listing the controllers: %w", err)
	}
	groups := Cgroups{Version: 2, Controllers: strings.Fields(string(controllers))}
	if groups.Refusal = tryFreezer(cgroupRoot, "cgroup.freeze", "1", "0"); groups.Refusal == nil {
		groups.Controllers = append(groups.Controllers, "freezer")
	}
	slices.Sort(groups.Controllers)
	groups.Withheld = withheld(cgroupRoot, strings.Fields(string(controllers)))
	return groups, nil
}

// withheld returns the controllers that the children of root can't use. Only the real root cgroup may delegate controllers
// while it has processes (cgroups(7), "no internal processes"); a container's root may not. The real root is the only cgroup
// without cgroup.type.
func withheld(root string, controllers []string) []string {
	if _, err := os.Stat(filepath.Join(root, "cgroup.type")); err != nil {
		return nil
	}
	procs, _ := os.ReadFile(filepath.Join(root, "cgroup.procs"))
	given, err := os.ReadFile(filepath.Join(root, "cgroup.subtree_control"))
	if err != nil || len(bytes.TrimSpace(procs)) == 0 {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(controllers), func(name string) bool {
		return slices.Contains(strings.Fields(string(given)), name)
	})
}

// legacy finds the version 1 controllers, each mounted on a directory with its name.
func legacy() (Cgroups, error) {
	groups := Cgroups{Version: 1}
	for _, name := range []string{"cpu", "freezer", "memory", "pids"} {
		var st unix.Statfs_t
		if unix.Statfs(filepath.Join(cgroupRoot, name), &st) == nil && st.Type == unix.CGROUP_SUPER_MAGIC {
			groups.Controllers = append(groups.Controllers, name)
		}
	}
	if len(groups.Controllers) == 0 {
		return Cgroups{}, errors.New("no cgroups are mounted on " + cgroupRoot)
	}
	if slices.Contains(groups.Controllers, "freezer") {
		groups.Refusal = tryFreezer(filepath.Join(cgroupRoot, "freezer"), "freezer.state", "FROZEN", "THAWED")
	}
	return groups, nil
}

// tryFreezer creates a cgroup under parent, writes frozen and then thawed to its freezer file, and removes it.
func tryFreezer(parent, file, frozen, thawed string) (err error) {
	dir, err := os.MkdirTemp(parent, "drover-doctor-")
	if err != nil {
		return fmt.Errorf("creating a cgroup: %w", err)
	}
	defer func() {
		// A cgroup is removed with rmdir, although it contains files.
		if e := unix.Rmdir(dir); e != nil && err == nil {
			err = fmt.Errorf("removing the cgroup %s: %w", dir, e)
		}
	}()
	path := filepath.Join(dir, file)
	for _, want := range []string{frozen, thawed} {
		if err := os.WriteFile(path, []byte(want), 0); err != nil {
			return fmt.Errorf("writing %s to a cgroup's freezer: %w", want, err)
		}
		got, err := os.ReadFile(path)
		if err != nil {
			return fmt.Errorf("reading a cgroup's freezer: %w", err)
		}
		if got := string(bytes.TrimSpace(got)); got != want {
			return fmt.Errorf("the freezer reports %s after %s was written", got, want)
		}
	}
	return nil
}
