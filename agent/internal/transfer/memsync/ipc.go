package memsync

import (
	"fmt"
	"slices"
	"strings"

	"github.com/drover-mesh/drover/agent/internal/driver/process"
	"github.com/drover-mesh/drover/agent/internal/sys/cgroup"
	"github.com/drover-mesh/drover/agent/pager/sysv"
	"github.com/drover-mesh/drover/state"
)

// SysVUser returns the container that is attached to System V shared memory, or "" if none is. It fails if there are two: CRIU
// restores a segment together with its attached processes, and sees only those of one container.
func (s *Syncer) SysVUser(p state.Pod) (string, error) {
	user := ""
	for _, c := range p.Containers {
		uses, err := attachesSharedMemory(s.Driver.Cgroup(p.UID, c.Name))
		switch {
		case err != nil:
			return "", err
		case uses && user != "":
			return "", fmt.Errorf("containers %s and %s of pod %s are both attached to System V shared memory: let them share files in /dev/shm instead",
				user, c.Name, p.Name)
		case uses:
			user = c.Name
		}
	}
	return user, nil
}

// attachesSharedMemory reports whether a process of a cgroup maps a System V segment. The kernel names these mappings /SYSV
// followed by the key (ipc/shm.c).
func attachesSharedMemory(dir string) (bool, error) {
	pids, err := cgroup.Remaining(dir)
	if err != nil {
		return false, err
	}
	for _, pid := range pids {
		all, err := process.Mappings(pid)
		if err == nil && slices.ContainsFunc(all, func(m process.Mapping) bool { return strings.HasPrefix(m.Path, "/SYSV") }) {
			return true, nil
		}
	}
	return false, nil
}

// DetachedBytes returns the size of the segments in an IPC namespace that no process maps. Preflight does not see those.
func DetachedBytes(ipc string) (bytes int64, err error) {
	in, err := sysv.Open(ipc)
	if err != nil {
		return 0, err
	}
	defer in.Close()
	all, err := in.List()
	for _, s := range all {
		if s.Mappings == 0 {
			bytes += s.Held
		}
	}
	return bytes, err
}
