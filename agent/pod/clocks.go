package pod

import (
	"errors"
	"os"
	"path/filepath"

	"github.com/drover-mesh/drover/internal/runc"
)

// runcIn returns the runc command line for starting a process in a container's time namespace. It may write to dir, which the
// caller owns.
func (r *Runtime) runcIn(uid, container, dir string) (command []string, err error) {
	state, err := r.state(r.container(uid, container))
	if err != nil {
		return nil, err
	}
	root := filepath.Join(dir, "runc")
	prefix, err := runc.InClocks(r.runcRoot(), containerID(uid, container), state.Pid, root)
	if errors.Is(err, os.ErrProcessDone) {
		return nil, ErrNotRunning
	}
	if prefix == nil {
		root = r.runcRoot()
	}
	return append(prefix, r.runc, "--root", root), err
}
