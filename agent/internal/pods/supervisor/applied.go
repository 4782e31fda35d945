package supervisor

import (
	"context"
	"errors"
	"slices"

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
