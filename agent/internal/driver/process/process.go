package process

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/sys/cgroup"
	"github.com/drover-mesh/drover/agent/internal/sys/detached"
	"github.com/drover-mesh/drover/state"
)

// Cgroups locates the cgroups of containers; see [driver.Inspector].
type Cgroups interface {
	Cgroup(uid, container string) string
}

// Each calls visit for every process of a pod. It skips processes that exit meanwhile.
func Each(cgroups Cgroups, p state.Pod, visit func(container string, pid int) error) error {
	for _, c := range p.Containers {
		pids, err := cgroup.Remaining(cgroups.Cgroup(p.UID, c.Name))
		if err != nil {
			return err
		}
		for _, pid := range pids {
			if err := visit(c.Name, pid); err != nil && !causedByExit(pid, err) {
				return fmt.Errorf("listing the files that the pod uses: %w", err)
			}
		}
	}
	return nil
}

// causedByExit reports whether an error from /proc means that a process is exiting. Its links deny access once it is gone
// (proc_fd_access_allowed in fs/proc/base.c), but a living process can also have a file open that denies access, on FUSE for one.
func causedByExit(pid int, err error) bool {
	if errors.Is(err, os.ErrPermission) {
		_, alive, unknown := detached.StartTime(pid)
		return !alive && unknown == nil
	}
	return errors.Is(err, os.ErrNotExist) || errors.Is(err, unix.ESRCH)
}

// IDs returns the process IDs of a pod.
func IDs(cgroups Cgroups, p state.Pod) (pids []int) {
	for _, c := range p.Containers {
		all, err := cgroup.Processes(cgroups.Cgroup(p.UID, c.Name))
		if err != nil {
			continue // the container has exited
		}
		pids = append(pids, all...)
	}
	return pids
}
