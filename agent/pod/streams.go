package pod

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"github.com/drover-mesh/drover/agent/internal/sys/cgroup"
)

// OwnStreams makes each restored container's user the owner of its standard streams, as runc does at a start. The pipes
// of a new monitor belong to root, and a non-root program may reopen /dev/stderr at any time. The containers need not
// be running yet. OwnStreams is idempotent.
func (r *Runtime) OwnStreams(uid string) error {
	s, err := r.spec(uid)
	if err != nil {
		return err
	}
	for _, c := range s.Containers {
		if err := r.ownStreams(s, c); err != nil {
			return fmt.Errorf("setting the owner of the standard streams of container %s in pod %s: %w", c.Name, s.Name, err)
		}
	}
	return nil
}

func (r *Runtime) ownStreams(s Spec, c Container) error {
	pids, err := cgroup.Remaining(r.Freezer(s.UID, c.Name).Path())
	if err != nil || len(pids) == 0 {
		return err
	}
	containerSpec, err := s.containerSpec(c)
	if err != nil {
		return err
	}
	user, err := s.Manifest.security(containerSpec).identity(c.Root, c.Image.User)
	if err != nil || user.UID == 0 {
		return err
	}
	for _, pid := range pids {
		if !isInit(pid) {
			continue
		}
		for stream := range 3 {
			path := fmt.Sprintf("/proc/%d/fd/%d", pid, stream)
			info, err := os.Stat(path)
			if errors.Is(err, os.ErrNotExist) || err == nil && info.Mode()&fs.ModeNamedPipe == 0 {
				continue
			}
			if err == nil {
				err = os.Chown(path, int(user.UID), -1)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// isInit reports whether a process is PID 1 of a PID namespace below the agent's; see NSpid in proc_pid_status(5).
func isInit(pid int) bool {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return false
	}
	_, ids, _ := strings.Cut(string(status), "\nNSpid:")
	ids, _, _ = strings.Cut(ids, "\n")
	fields := strings.Fields(ids)
	return len(fields) > 1 && fields[len(fields)-1] == "1"
}
