package criu

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/sys/cgroup"
)

// killAll kills the whole restore: the restored processes, CRIU and the gate, which are in the pod's cgroup, and the
// monitor with runc. The restored sockets are in repair mode, so they close without sending a packet.
func (r *Restore) killAll(ctx context.Context) error {
	monitor, err := r.openMonitor()
	if err != nil {
		return err
	}
	if monitor >= 0 {
		defer unix.Close(monitor)
	}
	const rounds = 2000 // of a millisecond each
	for round := range rounds {
		left, err := cgroup.KillProcesses(r.options.Cgroup)
		if err != nil {
			return err
		}
		if left == 0 {
			if monitor < 0 || readable(monitor) {
				return nil
			}
			if round > rounds/4 { // the monitor has not noticed; its child runc dies with it
				_ = unix.PidfdSendSignal(monitor, unix.SIGKILL, nil, 0)
			}
		}
		if err := ctx.Err(); err != nil {
			return err
		}
		_, _ = unix.Poll(nil, 1)
	}
	return fmt.Errorf("the processes in %s did not exit after SIGKILL", r.options.Cgroup)
}

// killMonitor kills the monitor, if it runs, and does not wait for it.
func (r *Restore) killMonitor() error {
	monitor, err := r.openMonitor()
	if monitor >= 0 {
		_ = unix.PidfdSendSignal(monitor, unix.SIGKILL, nil, 0) // it may just have exited
		unix.Close(monitor)
	}
	return err
}

// sweep removes what a killed CRIU has left: mounts in its work directory, and an empty directory in /tmp that its log
// names.
func (r *Restore) sweep() error {
	yards, err := filepath.Glob(r.path(".criu.*"))
	if err != nil {
		return err
	}
	for _, yard := range yards { // unmount first: a removal would go through the mount
		if err := unix.Unmount(yard, unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW); err != nil && !errors.Is(err, unix.EINVAL) {
			return fmt.Errorf("unmounting %s: %w", yard, err)
		}
		if err := os.Remove(yard); err != nil {
			return err
		}
	}
	log, err := os.Open(r.path(restoreLog))
	if err != nil {
		return nil // CRIU didn't get far enough to write one
	}
	defer log.Close()
	const early = 8 << 20 // the name appears within this many bytes
	head, err := io.ReadAll(io.LimitReader(log, early))
	if err != nil {
		return err
	}
	if dir := regexp.MustCompile(`/tmp/\.criu\.mntns\.[A-Za-z0-9]{6}`).Find(head); dir != nil {
		if err := os.Remove(string(dir)); err != nil && !errors.Is(err, os.ErrNotExist) { // removes it only if it is empty
			return err
		}
	}
	return nil
}
