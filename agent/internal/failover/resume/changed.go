package resume

import (
	"context"
	"reflect"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/state"
)

// removalTimeout is how long a node may take to remove a stopped pod.
const removalTimeout = 2 * time.Minute

// rollback returns the command that takes an existing pod back to a checkpoint, or says what the user has to do first.
func (rs *Resumer) rollback(what string, now state.Pod, c checkpoint.Checkpoint, pods Pods) (state.RestorePod, error) {
	v := rs.State.View()
	command := state.RestorePod{UID: now.UID, Epoch: now.Epoch, From: now.Node, To: rs.Node.Name, Checkpoint: c.Name, Taken: c.Taken, At: time.Now()}
	o, applied := v.ObjectNamed(state.ObjectPod, now.Name)
	switch sameSpec := pods.SameSpec(now.Manifest, c.Pod.Manifest); {
	case sameSpec && reflect.DeepEqual(now.Containers, c.Pod.Containers) && now.Addr == c.Pod.Addr:
		return command, tryRollback(what, v, now, command)
	case !applied:
		return command, api.Errorf(api.FailedPrecondition, what,
			"pod %s has changed: its manifest, images or address differ from those in the checkpoint", now.Name).
			WithCure("if you no longer need it, remove it first: drover pod rm " + now.Name)
	case !sameSpec || now.Object != o.Version():
		return command, updatedSince(what, o)
	case now.Node != rs.Node.Name && len(now.Needs.Volumes) > 0:
		return command, api.Errorf(api.FailedPrecondition, what, "pod %s was replaced since, and its volumes are on %s", now.Name, now.Node).
			WithCure("restore it there: drover checkpoint restore " + c.Name + " --to " + now.Node)
	}
	command.Successor = &state.Successor{UID: node.NewID(), Containers: c.Pod.Containers, Addr: c.Pod.Addr}
	return command, tryRollback(what, v, now, command)
}

// tryRollback finds a refusal while the pod still runs.
func tryRollback(what string, v state.View, now state.Pod, command state.RestorePod) error {
	stopped, _ := v.Try(state.StopPod{Name: now.Name, UID: now.UID, Stopped: true}) // the second command reports why that fails
	if _, r := stopped.Try(command); !r.OK {
		return cluster.Unchanged(api.Errorf(api.FailedPrecondition, what, "%s", r.Reason).WithCure(r.Cure))
	}
	return nil
}

// updatedSince refuses a checkpoint whose pod a controller would replace at once.
func updatedSince(what string, o state.Object) error {
	applied := o.Key()
	if o.Owner.Kind != "" {
		applied = o.Owner
	}
	return api.Errorf(api.FailedPrecondition, what, "pod %s has changed: its manifest differs from the one in the checkpoint", o.QualifiedName()).
		WithCure("apply the earlier manifest of " + applied.String() + ", and restore again when the pod has been replaced; it need not be ready")
}

// awaitSuccessor returns the pod that takes the place of old, once old's node has removed that.
func (rs *Resumer) awaitSuccessor(ctx context.Context, what string, old state.Pod) (state.Pod, error) {
	ctx, cancel := context.WithTimeout(ctx, removalTimeout)
	defer cancel()
	for changed := rs.State.Watch(ctx); ; {
		switch now, _ := rs.State.View().Pod(old.Name); now.UID {
		case old.Next.UID:
			return now, nil
		case old.UID:
		default:
			return now, api.Errorf(api.Aborted, what, "the pod's manifest, address or node changed while it was replaced").WithCure("try again")
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return old, api.Errorf(api.Unavailable, what, "%s has not removed the previous pod yet", old.Node).
				WithCure("the restore continues when it has: see drover pod get " + old.Name)
		}
	}
}
