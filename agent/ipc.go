package agent

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/drover-mesh/drover/agent/criu"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/pager/sysv"
	"github.com/drover-mesh/drover/state"
)

// sharedMemoryUser is the container that is attached to System V shared memory, "" if none is. Two can't move: CRIU brings
// a segment back together with the processes that are attached to it, and knows those of one container only.
func (h *host) sharedMemoryUser(p state.Pod) (string, error) {
	user := ""
	for _, c := range p.Containers {
		uses, err := attachesSharedMemory(h.runtime.Freezer(p.UID, c.Name).Path())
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

// attachesSharedMemory looks for segments among what the processes of a cgroup map; the kernel names those /SYSV and their key
// (ipc/shm.c).
func attachesSharedMemory(cgroup string) (bool, error) {
	pids, err := processes(cgroup)
	if err != nil {
		if errors.Is(err, os.ErrNotExist) {
			return false, nil
		}
		return false, err
	}
	for _, pid := range pids {
		all, err := mappedFiles(pid)
		if err == nil && slices.ContainsFunc(all, func(m mappedFile) bool { return strings.HasPrefix(m.path, "/SYSV") }) {
			return true, nil
		}
	}
	return false, nil
}

// detachedBytes is what the segments of an IPC namespace hold that no process maps, so that preflight doesn't find them.
func detachedBytes(ipc string) (bytes int64, err error) {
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

// removeSegments removes again what a pod had removed while it was attached to it, as it is once more. Else that would never end. holder is the
// container that has brought them.
func (d destination) removeSegments(p migrate.Plan, holder string) error {
	ids, err := criu.RemovedSegments(filepath.Join(d.moveDir(p.ID), "images", holder))
	if len(ids) == 0 || err != nil {
		return err
	}
	in, err := sysv.Open(d.runtime.IPC(p.Pod.UID))
	if err != nil {
		return err
	}
	defer in.Close()
	for _, id := range ids {
		if err := in.Remove(id); err != nil {
			return err
		}
	}
	return nil
}
