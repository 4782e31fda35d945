package pod

import (
	"context"
	"errors"
	"fmt"
	"os"
)

// Kill ends the pod at once, also a frozen one or what a failed restore has left: no instruction of it runs any more. It
// returns when its processes, its monitors and runc's state are gone; bundles, logs and exit codes stay. Done again it does
// nothing.
func (r *Runtime) Kill(ctx context.Context, uid string) error {
	containers, err := r.known(uid)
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

// KillFenced kills what stands still with the pod as a whole, so that who has started it can end it: it couldn't die. Of a pod that doesn't stand still
// so it leaves all alone.
func (r *Runtime) KillFenced(uid string) error {
	fenced, err := r.WholeFrozen(uid)
	if err != nil || !fenced {
		return err
	}
	containers, err := r.known(uid)
	if err == nil {
		err = r.unfence(uid, containers)
	}
	if err != nil {
		return fmt.Errorf("killing pod %s, which is fenced: %w", uid, err)
	}
	return nil
}

// unfence lifts the freeze of the pod as a whole, in which its processes would not die, also one that they have not all come to.
// Each has its signal before, so that none of them runs again.
func (r *Runtime) unfence(uid string, containers []string) error {
	whole := newFreezer(r.cgroups.pod(uid))
	if !exists(whole.Path()) {
		return nil
	}
	for _, name := range containers {
		if _, err := r.Freezer(uid, name).cgroup.Kill(); err != nil {
			return err
		}
	}
	if err := whole.Thaw(); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return nil
}
