// Package host changes a Kubernetes node: it installs drover's programs, and edits the configuration of containerd and of the CNI.
// All but [Run] expects to be in the node's own mount namespace.
package host

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
)

// Path is where the node's own programs are looked for.
const Path = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

// Run runs cmd in the namespaces of the node's first process. The caller is in a privileged pod with hostPID and hostNetwork.
// cmd is killed if the caller dies, but the children of cmd are not.
func Run(cmd *exec.Cmd) error {
	if os.Getpid() == 1 {
		return errors.New("the pod can't see the node's processes; it needs hostPID: true")
	}
	cmd.Dir = "/"
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Pdeathsig: syscall.SIGKILL}
	result := make(chan error)
	go func() {
		// The thread is never unlocked, so it ends with the goroutine. It must outlive cmd: its end triggers Pdeathsig.
		runtime.LockOSThread()
		err := enterNamespaces()
		if err == nil {
			err = cmd.Run()
		}
		result <- err
	}()
	return <-result
}

func enterNamespaces() error {
	// setns(2) refuses a mount namespace while the thread shares its root directory with others.
	if err := unix.Unshare(unix.CLONE_FS); err != nil {
		return fmt.Errorf("entering the node's namespaces: %w", err)
	}
	for _, name := range []string{"cgroup", "ipc", "uts", "mnt"} {
		fd, err := unix.Open("/proc/1/ns/"+name, unix.O_RDONLY|unix.O_CLOEXEC, 0)
		if err == nil {
			err = errors.Join(unix.Setns(fd, 0), unix.Close(fd))
		}
		if err != nil {
			return fmt.Errorf("entering the node's %s namespace: %w; the pod must be privileged", name, err)
		}
	}
	return nil
}

// agentCgroup is the agent's cgroup in the version 2 hierarchy, whose root may not be allowed to have processes.
const agentCgroup = "drover-agent"

// LeavePod moves this process out of its pod's cgroup in every hierarchy. If it stayed in even one, the processes that it starts
// would be killed with the pod. It also drops the pod's OOM score, which they would inherit.
func LeavePod() error {
	if err := moveTo(agentCgroup); err != nil {
		return fmt.Errorf("leaving the pod's cgroup: %w", err)
	}
	// The OOM killer should pick a pod, not the agent. Going below 0 needs CAP_SYS_RESOURCE.
	const score = "/proc/self/oom_score_adj"
	if os.WriteFile(score, []byte("-900"), 0) == nil {
		return nil
	}
	return os.WriteFile(score, []byte("0"), 0)
}

// moveTo moves this process to that cgroup in the version 2 hierarchy, and to the root of all others.
func moveTo(cgroup string) error {
	mounts, err := hierarchies()
	if err != nil {
		return err
	}
	for _, m := range mounts {
		dir := m.Mountpoint
		if m.FSType == "cgroup2" {
			dir = filepath.Join(dir, cgroup)
			if err := os.Mkdir(dir, 0o755); err != nil && !errors.Is(err, fs.ErrExist) {
				return err
			}
		}
		if err := os.WriteFile(filepath.Join(dir, "cgroup.procs"), []byte(strconv.Itoa(os.Getpid())), 0); err != nil {
			return err
		}
	}
	return nil
}

// hierarchies returns the cgroup mounts under /sys/fs/cgroup that no later mount hides.
func hierarchies() ([]*mountinfo.Info, error) {
	mounts, err := mountinfo.GetMounts(mountinfo.PrefixFilter("/sys/fs/cgroup"))
	return slices.DeleteFunc(mounts, func(m *mountinfo.Info) bool {
		var stat unix.Stat_t
		return !strings.HasPrefix(m.FSType, "cgroup") || unix.Stat(m.Mountpoint, &stat) != nil || stat.Dev != unix.Mkdev(uint32(m.Major), uint32(m.Minor))
	}), err
}

// RemoveCgroup removes the cgroup that [LeavePod] has created, after moving its processes to the root. Without systemd, a
// containerd that drover has restarted is among them.
func RemoveCgroup() error {
	mounts, err := hierarchies()
	if err != nil {
		return err
	}
	for _, m := range mounts {
		dir := filepath.Join(m.Mountpoint, agentCgroup)
		pids, err := os.ReadFile(filepath.Join(dir, "cgroup.procs"))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		for pid := range strings.FieldsSeq(string(pids)) {
			_ = os.WriteFile(filepath.Join(m.Mountpoint, "cgroup.procs"), []byte(pid), 0) // it may have ended; else Remove fails
		}
		if err := os.Remove(dir); err != nil {
			return fmt.Errorf("removing the agent's cgroup: %w", err)
		}
	}
	return nil
}
