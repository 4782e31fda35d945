package pod

import (
	"context"
	"errors"
	"fmt"

	"github.com/drover-mesh/drover/agent/internal/sys/cgroup"
)

// Kill kills the pod at once, so that none of its code runs again. It also works on a frozen pod and on the remains of
// a failed restore. It returns when the processes, monitors and runc's state are gone; bundles, logs and exit codes
// stay. Kill is idempotent.
func (r *Runtime) Kill(ctx context.Context, uid string) error {
	containers, err := r.containerDirs(uid)
	if err != nil {
		return fmt.Errorf("killing pod %s: %w", uid, err)
	}
	if err := r.unfence(uid, containers); err != nil {
		return fmt.Errorf("killing pod %s: %w", uid, err)
	}
	var errs []error
	for _, name := range containers {
		if err := r.discard(ctx, uid, name); err != nil {
			errs = append(errs, fmt.Errorf("killing container %s of pod %s: %w", name, uid, err))
		}
	}
	return errors.Join(errs...)
}

// KillFenced kills the processes of a pod whose pod-level cgroup is frozen, and thaws it. Until then they can't exit,
// and whoever started one can't end it. KillFenced does nothing to any other pod.
func (r *Runtime) KillFenced(uid string) error {
	fenced, err := r.WholeFrozen(uid)
	if err != nil || !fenced {
		return err
	}
	containers, err := r.containerDirs(uid)
	if err == nil {
		err = r.unfence(uid, containers)
	}
	if err != nil {
		return fmt.Errorf("killing pod %s, which is fenced: %w", uid, err)
	}
	return nil
}

// unfence thaws the pod-level cgroup, even if it is only partly frozen, because frozen processes can't exit. It sends
// SIGKILL first, so that none of them runs again.
func (r *Runtime) unfence(uid string, containers []string) error {
	for _, name := range containers {
		r.markStopped(uid, name)
	}
	whole := newFreezer(r.cgroups.pod(uid))
	if !exists(whole.Path()) {
		return nil
	}
	for _, name := range containers {
		r.settleOOM(uid, name)
		if _, err := r.Freezer(uid, name).cgroup.Kill(); err != nil {
			return err
		}
	}
	if err := whole.Thaw(); err != nil && !cgroup.Gone(err) {
		return err
	}
	return nil
}
