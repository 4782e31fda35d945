package pod

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/drover-mesh/drover/agent/internal/sys/cgroup"
)

// A restore runs in the containers' cgroups. Under a limit of 50 millicores it takes four times as long, and it needs
// memory of its own. So limits are applied after the restore. A dump runs some code inside the containers' processes,
// which is slow if the pod has a low CPU weight on a busy node. So the pod's CPU limits are lifted before the dump.

// Settled reports whether the pod's normal limits are in force. They are not between Hurry or Restore and Settle, nor
// while the pod is throttled.
func (r *Runtime) Settled(uid string) bool {
	return !exists(r.pod(uid).limitsLifted()) && !r.throttled(uid)
}

// Hurry lifts the CPU limits of a pod that is being frozen for a dump.
func (r *Runtime) Hurry(uid string) error {
	status, err := r.Status(uid)
	if err == nil {
		err = os.WriteFile(r.pod(uid).limitsLifted(), nil, 0o600)
	}
	if err == nil {
		err = cgroup.At(r.cgroups.pod(uid)).LiftCPU()
	}
	for _, c := range status.Live() {
		err = errors.Join(err, cgroup.At(r.cgroups.container(uid, c.Name)).LiftCPU())
	}
	if err != nil {
		return fmt.Errorf("lifting the CPU limits of pod %s: %w", uid, err)
	}
	return nil
}

// Settle applies the containers' limits after Hurry or a restore; it waits until restored containers are running. It
// also removes a throttle. Settle is idempotent.
func (r *Runtime) Settle(ctx context.Context, uid string) error {
	if err := r.Unthrottle(uid); err != nil {
		return err
	}
	if r.Settled(uid) {
		return nil
	}
	s, err := r.spec(uid)
	if err == nil {
		err = r.applyLimits(ctx, s)
	}
	if err != nil {
		return fmt.Errorf("applying the limits of pod %s: %w", uid, err)
	}
	return nil
}

func (r *Runtime) applyLimits(ctx context.Context, s Spec) error {
	if err := r.writeBundles(s, true); err != nil {
		return err
	}
	for _, c := range s.Containers {
		runs, err := r.awaitRestored(ctx, s, c.Name)
		if err == nil && runs {
			err = r.limit(ctx, s, c)
		}
		if err != nil {
			return fmt.Errorf("container %s: %w", c.Name, err)
		}
	}
	if _, has := s.Manifest.sysctls()[shmRmidForced]; has {
		if err := r.applySysctls(s, true); err != nil {
			return err
		}
	}
	if err := r.setPodWeight(ctx, s); err != nil {
		return err
	}
	return os.Remove(r.pod(s.UID).limitsLifted())
}

// awaitRestored waits until runc has recorded a container that it is restoring, and reports whether the container is
// running.
func (r *Runtime) awaitRestored(ctx context.Context, s Spec, container string) (bool, error) {
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for {
		pids, err := cgroup.Remaining(r.Freezer(s.UID, container).Path())
		if err != nil || len(pids) == 0 {
			return false, err
		}
		if status, err := r.containerStatus(s, container); err != nil || status.Pid != 0 {
			return err == nil, err
		}
		select {
		case <-ctx.Done():
			return false, ctx.Err()
		case <-tick.C:
		}
	}
}

// limit sets the limits of a running container.
func (r *Runtime) limit(ctx context.Context, s Spec, c Container) error {
	containerSpec, err := s.containerSpec(c)
	if err != nil {
		return err
	}
	limits := resources(containerSpec, limitsSwap(cgroup.Root))
	limits.Devices = nil
	file := r.container(s.UID, c.Name).limits()
	if err := writeJSON(file, limits); err != nil {
		return err
	}
	return r.run(ctx, "update", "--resources", file, containerID(s.UID, c.Name))
}
