package wrapper

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	specs "github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/internal/kube/shim"
	"github.com/drover-mesh/drover/internal/runc"
)

// createPlaceholder starts the monitor of a container that will be restored. The monitor holds the container's standard streams.
func (w Wrapper) createPlaceholder(c call, container shim.Container, user specs.User) error {
	if err := os.MkdirAll(container.RunFile(""), 0o700); err != nil {
		return err
	}
	if err := unix.Mkfifo(container.RunFile(shim.OrdersFile), 0o600); err != nil {
		return fmt.Errorf("creating the placeholder's FIFO: %w", err)
	}
	orders, err := os.OpenFile(container.RunFile(shim.OrdersFile), os.O_RDWR, 0) // so that it never reaches its end
	if err != nil {
		return err
	}
	defer orders.Close()
	for fd := range 3 { // as runc does at a start: a program may reopen /dev/stderr at any time
		var st unix.Stat_t
		if unix.Fstat(fd, &st) == nil && st.Mode&unix.S_IFMT == unix.S_IFIFO {
			if err := unix.Fchown(fd, int(user.UID), -1); err != nil {
				return fmt.Errorf("setting the owner of the standard streams: %w", err)
			}
		}
	}
	cmd, err := self(monitorCommand, container.ID)
	if err != nil {
		return err
	}
	cmd.Stdin, cmd.Stdout, cmd.Stderr, cmd.ExtraFiles = os.Stdin, os.Stdout, os.Stderr, []*os.File{orders}
	if err := cmd.Start(); err != nil {
		return err
	}
	container.Monitor = cmd.Process.Pid
	// Between create and start, containerd looks up the cgroup of this process, for the container's statistics and OOM events.
	err = moveToCgroup(container.Monitor, container.Cgroup)
	if err == nil {
		err = errors.Join(w.Store.SaveContainer(container), writePid(c.values["pid-file"], container.Monitor))
	}
	if err != nil {
		return errors.Join(err, cmd.Process.Kill())
	}
	return nil
}

// placeholder runs a command on a container that was created as a placeholder.
func (w Wrapper) placeholder(c call, container shim.Container) error {
	if c.command == shim.RestoreCommand {
		return launch(container, c.args)
	}
	restored, err := runc.ReadState(container.RuncRoot, container.ID)
	if err != nil && !shim.Missing(err) {
		return err
	}
	waits := err != nil
	_, err = os.Stat(container.RunFile(shim.LimitsFile))
	switch unlimited := err == nil; {
	case c.command == "start":
		return w.start(container)
	case c.command == "update" && (waits || unlimited):
		return keepUpdate(container, c.values["resources"])
	case c.command == "exec" && !waits:
		return w.execRestored(c, container, restored.Pid)
	case !waits:
		return w.become(c.all)
	case c.command == "kill" && c.signal() != 0:
		if err := container.Send(shim.Order{Exit: new(128 + int(c.signal()))}); !errors.Is(err, shim.ErrNoMonitor) {
			return err
		}
		return errors.New("container not running") // containerd knows these words
	case c.command == "ps":
		return json.NewEncoder(os.Stdout).Encode([]int{container.Monitor})
	case c.command == "state":
		status := specs.StateRunning
		if !runs(container) {
			status = specs.StateStopped
		}
		return json.NewEncoder(os.Stdout).Encode(specs.State{Version: specs.Version, ID: container.ID, Status: status, Pid: container.Monitor, Bundle: container.Bundle})
	}
	return fmt.Errorf("container %s has not been restored yet", container.Name)
}

// start takes the monitor out of the container's cgroup, which is frozen, dumped and killed as a whole. An init container has run
// on the source, so it ends at once.
func (w Wrapper) start(container shim.Container) error {
	moving, err := w.Store.CopyOf(container.Pod)
	if err != nil {
		return err
	}
	if member, _ := moving.Member(container.Name); member.Once {
		return container.Send(shim.Order{Exit: new(0)})
	}
	if err := moveToCgroup(container.Monitor, ""); err != nil {
		return err
	}
	return os.WriteFile(container.RunFile(shim.StartedFile), nil, 0o600)
}

// keepUpdate saves new resources for a container that has no limits yet. The agent applies them after the restore.
func keepUpdate(container shim.Container, file string) error {
	if file == "-" {
		file = "/dev/stdin"
	}
	resources, err := shim.ReadJSON[specs.LinuxResources](file)
	if err != nil {
		return err
	}
	return shim.ReplaceJSON(container.RunFile(shim.UpdateFile), resources)
}

// execRestored starts a process in a restored container, with that container's clocks.
func (w Wrapper) execRestored(c call, container shim.Container, pid int) error {
	root, err := os.MkdirTemp(container.RunFile(""), "exec-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(root) }()
	if err := os.Setenv("PATH", filepath.Dir(container.Wrapper)+":"+os.Getenv("PATH")); err != nil { // for nsenter
		return err
	}
	args, err := runc.InClocks(container.RuncRoot, container.ID, pid, root)
	if err != nil {
		return err
	}
	if args == nil {
		root = container.RuncRoot
	}
	args = slices.Concat(args, []string{w.Runc}, c.options, []string{"--root", root, c.command}, c.rest) // the last --root counts
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	return cmd.Run()
}

// deletePlaceholder removes a placeholder and what was restored under it. containerd has seen the monitor exit, so nothing of the
// container may go on running.
func (w Wrapper) deletePlaceholder(c call, container shim.Container) error {
	if err := container.Send(shim.Order{Exit: new(128 + int(unix.SIGKILL))}); err != nil && !errors.Is(err, shim.ErrNoMonitor) {
		return err
	}
	if err := errors.Join(w.discard(container), runc.Unmount(container.Root)); err != nil {
		return err
	}
	hierarchies, _ := ownCgroups()
	for dir := range hierarchies {
		_ = unix.Rmdir(filepath.Join(dir, container.Cgroup)) // otherwise the kubelet removes it with the pod's
	}
	return os.RemoveAll(w.Store.Path("ids", c.id))
}

// discard removes all that runc has of a container, and kills its processes.
func (w Wrapper) discard(container shim.Container) error {
	// A killed restore leaves the root file system mounted in runc's directory, and runc would delete files through that mount.
	if err := runc.Unmount(runc.CRIURoot(container.RuncRoot, container.ID)); err != nil {
		return err
	}
	file := runc.StateFile(container.RuncRoot, container.ID)
	if _, err := os.Stat(file); err == nil {
		if out, err := exec.Command(w.Runc, append(slices.Clone(container.Options), "delete", "--force", container.ID)...).CombinedOutput(); err != nil {
			return fmt.Errorf("runc delete: %w: %s", err, bytes.TrimSpace(out))
		}
	}
	_ = os.Remove(runc.CRIURoot(container.RuncRoot, container.ID)) // these fail rather than descend into a mount
	_ = os.Remove(filepath.Dir(file))
	return nil
}

// ownCgroups returns this process's cgroup in each hierarchy that accounts for resources, by the hierarchy's mount point.
func ownCgroups() (map[string]string, error) {
	text, err := os.ReadFile("/proc/self/cgroup")
	return parseCgroups(string(text), runc.Unified()), err
}

// parseCgroups reads proc_pid_cgroup(5). It leaves out cpuset, in which a new cgroup has no CPU, and the freezer.
func parseCgroups(text string, v2 bool) map[string]string {
	own := map[string]string{}
	for line := range strings.Lines(text) {
		fields := strings.SplitN(strings.TrimSuffix(line, "\n"), ":", 3)
		if len(fields) != 3 {
			continue
		}
		accounts := slices.ContainsFunc(strings.Split(fields[1], ","), func(controller string) bool {
			return slices.Contains([]string{"cpu", "cpuacct", "memory", "pids", "blkio", "hugetlb"}, controller)
		})
		if v2 && fields[1] == "" || !v2 && accounts {
			own[filepath.Join(runc.CgroupPoint, fields[1])] = fields[2]
		}
	}
	return own
}

// moveToCgroup moves a process to a cgroup, which it creates if needed, or with "" to that of this process.
func moveToCgroup(pid int, to string) error {
	hierarchies, err := ownCgroups()
	for root, own := range hierarchies {
		if _, missing := os.Stat(filepath.Join(root, filepath.Dir(to))); missing != nil { // the kubelet doesn't use this hierarchy
			continue
		}
		dir := filepath.Join(root, cmp.Or(to, own))
		err = errors.Join(err, os.MkdirAll(dir, 0o755), os.WriteFile(filepath.Join(dir, "cgroup.procs"), []byte(strconv.Itoa(pid)), 0))
	}
	if err != nil {
		return fmt.Errorf("moving the placeholder between cgroups: %w", err)
	}
	return nil
}
