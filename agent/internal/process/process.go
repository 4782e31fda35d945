package process

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/cgroup"
	"github.com/drover-mesh/drover/state"
)

// Cgroups locates the cgroups of containers; see [driver.Inspector].
type Cgroups interface {
	Cgroup(uid, container string) string
}

// Each calls visit for every process of a pod. It skips processes that exit meanwhile.
func Each(cgroups Cgroups, p state.Pod, visit func(container string, pid int) error) error {
	for _, c := range p.Containers {
		pids, err := cgroup.Processes(cgroups.Cgroup(p.UID, c.Name))
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
		for _, pid := range pids {
			if err := visit(c.Name, pid); err != nil && !errors.Is(err, os.ErrNotExist) && !errors.Is(err, unix.ESRCH) && !errors.Is(err, os.ErrPermission) { // these errors mean that the process is exiting
				return fmt.Errorf("listing the files that the pod uses: %w", err)
			}
		}
	}
	return nil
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
