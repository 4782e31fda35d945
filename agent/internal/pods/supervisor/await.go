package supervisor

import (
	"context"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/custody/ownership"
	"github.com/drover-mesh/drover/agent/pod"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
)

// reserveStart keeps Run from starting a pod's containers until release is called, so that a user's request gets the errors.
func (su *Supervisor) reserveStart(uid string) (release func()) {
	if _, taken := su.awaited.LoadOrStore(uid, nil); taken {
		return func() {}
	}
	return func() { su.awaited.Delete(uid) }
}

// awaitStart starts the remaining containers of an unlocked pod, and returns when allStarted holds or the pod moves. It locks
// the pod only to start a container, because an init container may never end.
func (su *Supervisor) awaitStart(ctx context.Context, what string, p state.Pod) error {
	m, err := pod.ParseManifest(p.Manifest)
	if err != nil {
		return err
	}
	for {
		switch now, ours := su.Owner.Owns(p); {
		case now.UID != p.UID || now.Deleting || now.Stopped:
			return api.Errorf(api.Aborted, what, "it was stopped or removed before its containers had started")
		case !ours || now.Epoch != p.Epoch:
			return nil
		}
		if status, err := su.Runtime.Status(p.UID); err != nil || allStarted(m, status) {
			return err
		}
		if !su.upToDate(p) && su.lockRunnable(p) {
			_, err := su.advance(ctx, p, m)
			su.Owner.Unlock(p.UID)
			if err != nil {
				return err
			}
		}
		if !task.Sleep(ctx, initPollInterval) {
			return ctx.Err()
		}
	}
}

// runnable reports whether a pod should still run here, at the same epoch.
func (su *Supervisor) runnable(p state.Pod) bool {
	now, ours := su.Owner.Owns(p)
	return ours && now.Epoch == p.Epoch && !now.Deleting && !now.Stopped
}

// lockRunnable locks a pod, unless it is busy or was moved, stopped or removed meanwhile.
func (su *Supervisor) lockRunnable(p state.Pod) bool {
	if !su.Owner.TryLockFor(ownership.Maintenance, p.UID) {
		return false
	}
	if !su.runnable(p) {
		su.Owner.Unlock(p.UID)
		return false
	}
	return true
}
