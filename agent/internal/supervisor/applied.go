package supervisor

import (
	"context"
	"errors"
	"sync"

	"github.com/drover-mesh/drover/agent/internal/ownership"
	"github.com/drover-mesh/drover/agent/pod"
	"github.com/drover-mesh/drover/state"
)

// Place creates the pod for that version of a Pod object on this node. With prepareOnly it stops after fetching the images.
func (su *Supervisor) Place(ctx context.Context, name string, version state.ObjectVersion, prepareOnly bool) error {
	if err := su.Proposer.Sync(ctx, "running pod "+name); err != nil {
		return err
	}
	o, ok := su.State.View().ObjectNamed(state.ObjectPod, name)
	if !ok || o.Version() != version {
		return errors.New("its manifest was changed or deleted")
	}
	m, err := pod.ParseManifest(o.Manifest)
	if err != nil {
		return err
	}
	c, err := su.prepare(ctx, m)
	if err != nil || prepareOnly {
		return err
	}
	c.Object = version
	// The loss of the leader must not undo a start.
	_, err = su.commitAndStart(context.WithoutCancel(ctx), c, su.Start)
	return err
}

// removeApplied starts to remove an applied pod that is marked as deleting. Each has its own goroutine, because of its grace period.
func (su *Supervisor) removeApplied(ctx context.Context, p state.Pod, removals *sync.WaitGroup) {
	if _, ok := su.Owner.Owns(p); !ok || !ownership.Applied(su.State.View(), p) || !su.Owner.TryLock(p.UID) {
		return
	}
	removals.Go(func() {
		defer su.Owner.Unlock(p.UID)
		if err := su.stopAndDelete(ctx, p); err != nil && ctx.Err() == nil {
			su.Log.Error("removing a pod", "pod", p.Name, "err", err)
		}
	})
}
