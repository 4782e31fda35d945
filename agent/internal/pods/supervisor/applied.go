package supervisor

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/drover-mesh/drover/agent/internal/custody/ownership"
	"github.com/drover-mesh/drover/agent/pod"
	"github.com/drover-mesh/drover/internal/task"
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
	tied := o.Owner.Kind == state.ObjectDaemonSet || slices.ContainsFunc(c.Needs.Volumes, func(name string) bool {
		volume, _ := su.State.View().Volume(name)
		return volume.Node == su.Node.Name
	})
	if err := su.checkCordon(tied); err != nil {
		return err
	}
	// The loss of the leader must not undo a start.
	_, err = su.commitAndStart(context.WithoutCancel(ctx), c, func(ctx context.Context, p state.Pod) error {
		if err := su.checkCordon(tied); err != nil { // a drain that begins later sees the pod
			return err
		}
		return su.Start(ctx, p)
	})
	return err
}

// checkCordon refuses a pod that is not tied to this node, if the node is cordoned. The mesh admits any replacement there, but a
// whole drain may have passed since the leader chose the node.
func (su *Supervisor) checkCordon(tied bool) error {
	if n, _ := su.State.View().Node(su.Node.Name); n.Cordoned && !tied {
		return errors.New("the node was cordoned meanwhile")
	}
	return nil
}

// servicesDelay lets distant nodes take a deleted pod out of their Services before it gets its stop signal.
const servicesDelay = time.Second

// removeApplied starts to remove an applied pod that is marked as deleting. Each has its own goroutine, because of its grace period.
func (su *Supervisor) removeApplied(ctx context.Context, p state.Pod, removals *sync.WaitGroup) {
	if _, ok := su.Owner.Owns(p); !ok || !ownership.Applied(su.State.View(), p) || !su.Owner.TryLock(p.UID) {
		return
	}
	removals.Go(func() {
		defer su.Owner.Unlock(p.UID)
		if len(su.State.View().Objects(state.ObjectService)) > 0 && !task.Sleep(ctx, servicesDelay) {
			return
		}
		if err := su.stopAndDelete(ctx, p); err != nil && ctx.Err() == nil {
			su.Log.Error("removing a pod", "pod", p.Name, "err", err)
		}
	})
}
