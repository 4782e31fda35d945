package pod

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/sys/cgroup"
)

// CgroupDriver selects who creates the cgroups of containers.
type CgroupDriver string

// The cgroup drivers, named as in other container engines.
const (
	Cgroupfs CgroupDriver = "cgroupfs" // the OCI runtime creates directories
	Systemd  CgroupDriver = "systemd"  // the OCI runtime asks systemd for slices and scopes
)

// cgroups maps pods and containers to cgroup paths, relative to the root of the hierarchies.
type cgroups struct {
	driver CgroupDriver
	parent string
}

func (c cgroups) check() error {
	switch {
	case !filepath.IsAbs(c.parent):
		return fmt.Errorf("the cgroup parent %q is not an absolute path", c.parent)
	case c.driver == Systemd && filepath.Ext(c.parent) != ".slice":
		return fmt.Errorf("the cgroup parent %q is not a slice", c.parent)
	case c.driver != Systemd && c.driver != Cgroupfs:
		return fmt.Errorf("%q is not a cgroup driver", c.driver)
	}
	return nil
}

// reserved returns the characters that a pod UID must not contain. '.' ends the UID in a container ID, and '-'
// separates the levels of a slice name.
func (c cgroups) reserved() string {
	if c.driver == Systemd {
		return ".-"
	}
	return "."
}

// pod returns the cgroup that holds the cgroups of a pod's containers, and nothing else.
func (c cgroups) pod(uid string) string {
	if c.driver == Systemd {
		return filepath.Join(c.parent, c.slice(uid))
	}
	return filepath.Join(c.parent, uid)
}

func (c cgroups) container(uid, name string) string {
	if c.driver == Systemd {
		return filepath.Join(c.pod(uid), "drover-"+uid+"-"+name+".scope")
	}
	if name == "tasks" && !cgroup.Unified(cgroup.Root) { // every v1 cgroup has a file of that name
		name = "_tasks"
	}
	return filepath.Join(c.pod(uid), name)
}

// slice returns a pod's systemd unit. The name determines its place in the tree (systemd.slice(5)).
func (c cgroups) slice(uid string) string {
	return strings.TrimSuffix(filepath.Base(c.parent), ".slice") + "-" + uid + ".slice"
}

// forRuntime returns a container's cgroup in the form that an OCI configuration takes; see runc's docs/systemd.md.
func (c cgroups) forRuntime(uid, name string) string {
	if c.driver == Systemd {
		return c.slice(uid) + ":drover:" + uid + "-" + name
	}
	return c.container(uid, name)
}

// runtimeOptions returns the global options for runc.
func (c cgroups) runtimeOptions() []string {
	if c.driver == Systemd {
		return []string{"--systemd-cgroup"}
	}
	return nil
}

// detachPrefix returns a command prefix that moves out of the agent's cgroup and then execs the rest of the command
// line. Container monitors and CRIU use it to outlive the agent. They can't stay in the cgroup of the agent's systemd
// unit: `systemctl kill` would kill them, and a restart would warn about them. With the systemd driver each gets a
// scope next to the pods' slices.
//
// The process moves itself. clone3(2) could start it in a cgroup, but since Linux 6.14 the child is killed at once if
// cgroup.kill was ever written in that cgroup or in the caller's.
func (c cgroups) detachPrefix() []string {
	if c.driver == Systemd {
		return []string{"systemd-run", "--scope", "--quiet", "--collect", "--slice=" + filepath.Base(c.parent), "--description=outlives the drover agent", "--"}
	}
	command := []string{"/bin/sh", "-ec", `while [ "$1" != -- ]; do echo $$ >"$1"; shift; done; shift; exec "$@"`, "apart"}
	for _, dir := range c.monitors() {
		command = append(command, filepath.Join(dir, "cgroup.procs"))
	}
	return append(command, "--")
}

// monitors names the cgroup for processes that outlive the agent. It is a sibling of the pods' cgroups; no pod UID
// starts with an underscore.
const monitors = "_monitors"

// monitors returns the directories of that cgroup, one in each hierarchy that systemd uses to track the processes of a
// unit: the v2 hierarchy, or those mounted next to the v1 controllers.
func (c cgroups) monitors() []string {
	if c.driver == Systemd {
		return nil
	}
	var dirs []string
	for _, h := range []struct {
		root string
		kind int64
	}{
		{cgroup.Root, unix.CGROUP2_SUPER_MAGIC},
		{filepath.Join(cgroup.Root, "unified"), unix.CGROUP2_SUPER_MAGIC},
		{filepath.Join(cgroup.Root, "systemd"), unix.CGROUP_SUPER_MAGIC},
	} {
		var fs unix.Statfs_t
		if unix.Statfs(h.root, &fs) == nil && fs.Type == h.kind && (h.root == cgroup.Root || !cgroup.Unified(cgroup.Root)) {
			dirs = append(dirs, filepath.Join(h.root, c.parent, monitors))
		}
	}
	return dirs
}

// makeMonitors creates the monitors' cgroup.
func (c cgroups) makeMonitors() error {
	for _, dir := range c.monitors() {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return fmt.Errorf("creating the monitors' cgroup: %w", err)
		}
	}
	return nil
}

// removePod removes what is left of a pod's cgroup once its containers are gone.
func (c cgroups) removePod(ctx context.Context, uid string) error {
	if c.driver == Systemd {
		if err := dropUnit(ctx, c.slice(uid), c.pod(uid)); err != nil {
			return err
		}
	}
	return cgroup.At(c.pod(uid)).Remove()
}

// dropUnit stops a slice and resets its properties. A missing slice is not an error.
func dropUnit(ctx context.Context, slice, path string) error {
	for _, step := range []struct {
		command string
		traces  []string // the step is needed only if one of these exists
	}{
		{"stop", []string{filepath.Join(cgroup.Root, path), filepath.Join(cgroup.Root, "systemd", path)}},
		{"revert", []string{filepath.Join("/run/systemd/system.control", slice+".d")}}, // left by set-property; see systemctl(1)
	} {
		if !slices.ContainsFunc(step.traces, exists) {
			continue
		}
		if out, err := exec.CommandContext(ctx, "systemctl", step.command, slice).CombinedOutput(); err != nil {
			return fmt.Errorf("systemctl %s %s: %w: %s", step.command, slice, err, lastLine(string(out)))
		}
	}
	return nil
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// RemoveCgroups removes the parent cgroup of all pods. No pod may be left. It keeps a slice that is not drover's own.
func RemoveCgroups(ctx context.Context, driver CgroupDriver, parent string) error {
	if driver == Systemd {
		if slice := filepath.Base(parent); slice == ownSlice {
			return dropUnit(ctx, slice, parent)
		}
		return nil
	}
	if err := cgroup.At(filepath.Join(parent, monitors)).Remove(); err != nil {
		return err
	}
	return cgroup.At(parent).Remove()
}

// ownSlice is the slice that only drover uses.
const ownSlice = "drover.slice"
