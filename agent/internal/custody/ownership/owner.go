package ownership

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/state"
)

// Owner knows which pods belong to this node, and lets one operation at a time change each of them.
type Owner struct {
	Node   *node.Node
	Driver driver.Inventory
	State  cluster.State
	// Waits says why a pod that State places here may not be this node's, or returns "". It may be nil.
	Waits func(state.Pod) string

	mu    sync.Mutex
	locks map[string]lock // by UID
}

// Owns returns the current record of a pod, and whether this node owns it with no move in progress. The result stays valid
// while the caller holds the pod's lock, because a pod can't move away without this node.
func (o *Owner) Owns(s state.Pod) (state.Pod, bool) {
	waits := o.waits(s) // first: once it is "" for all pods, the view is current
	current, ok := o.State.View().Pod(s.Name)
	return current, ok && waits == "" && current.UID == s.UID && current.Node == o.Node.Name && current.Migration == ""
}

func (o *Owner) waits(s state.Pod) string {
	if o.Waits == nil {
		return ""
	}
	return o.Waits(s)
}

// StillOwns is [Owner.Owns] on the latest committed state, and also compares the epoch. The local view may not yet show that a
// pod has moved away: the result of the move's last command can arrive through another server.
func (o *Owner) StillOwns(ctx context.Context, s state.Pod) (bool, error) {
	if err := o.State.Sync(ctx); err != nil {
		return false, fmt.Errorf("checking that this node still owns pod %s: %w", s.Name, err)
	}
	current, ok := o.Owns(s)
	return ok && current.Epoch == s.Epoch, nil
}

// StartsOver reports whether the mesh has decided to start the pod on its current node from its image or a checkpoint, because
// its state was lost or discarded. No other pod is ever restarted from its image: that would lose its state.
func StartsOver(s state.Pod) bool {
	return s.Origin != nil && s.Origin.Kind != state.OriginFrozen && s.Origin.Epoch == s.Epoch
}

// HasStandby reports whether a node stores a standby of the pod's current incarnation.
func HasStandby(s state.Pod) bool { return s.Standby != nil && s.Standby.Checkpoint != "" }

// Applied reports whether a pod was made from a Pod object, or is being taken over by one.
func Applied(v state.View, s state.Pod) bool {
	_, wanted := v.ObjectNamed(state.ObjectPod, s.Name)
	return wanted || s.Object.UID != ""
}

// AwaitsStart reports whether the pod must start over here and has not yet. Any local copy is then of an earlier incarnation.
func (o *Owner) AwaitsStart(s state.Pod) (bool, error) {
	if !StartsOver(s) {
		return false, nil
	}
	info, err := o.Driver.Info(s.UID)
	if errors.Is(err, driver.ErrNotFound) { // a standby shows that it has run, and that this host has lost it since
		return !HasStandby(s), nil
	}
	return err == nil && info.Epoch < s.Epoch, err
}

// LockOwned locks a pod of this node for a user's request, and returns its current record. The caller must call Unlock. what
// describes the request in errors.
func (o *Owner) LockOwned(what string, s state.Pod) (state.Pod, error) {
	if why := o.waits(s); why != "" {
		return s, api.Errorf(api.Unavailable, what, "%s", why).WithCure("this needs a majority of the servers: see drover status")
	}
	if !o.Lock(s.UID) {
		return s, api.Errorf(api.FailedPrecondition, what, "it is being started, moved or removed").WithCure("try again when that has ended")
	}
	// The pod may have moved before it was locked. The request is then for its new owner.
	current, ok := o.Owns(s)
	if !ok {
		o.Unlock(s.UID)
		return s, api.Errorf(api.Unavailable, what, "it has just been moved or removed").WithCure("try again")
	}
	return current, nil
}
