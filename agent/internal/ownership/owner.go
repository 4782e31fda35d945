package ownership

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/cluster"
	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/state"
)

// Owner knows which pods belong to this node, and lets one operation at a time change each of them.
type Owner struct {
	Node   *node.Node
	Driver driver.Inventory
	State  cluster.State

	mu    sync.Mutex
	locks map[string]lock // by UID
}

// Owns returns the record of a pod as it is now, if this node owns it and no move of it is open. Whoever has claimed
// the pod can rely on that: it takes this node's part for the pod to leave.
func (o *Owner) Owns(s state.Pod) (state.Pod, bool) {
	now, ok := o.State.View().Pod(s.Name)
	return now, ok && now.UID == s.UID && now.Node == o.Node.Name && now.Migration == ""
}

// StillOwns is owned by what the mesh has agreed on until now. Of a pod that has just moved away this node may hear late: it
// ends the move by the answer to a command, which may come by way of another server when its own view stands still.
func (o *Owner) StillOwns(ctx context.Context, s state.Pod) (bool, error) {
	if err := o.State.Sync(ctx); err != nil {
		return false, fmt.Errorf("making sure that pod %s is still this node's: %w", s.Name, err)
	}
	now, ok := o.Owns(s)
	return ok && now.Epoch == s.Epoch, nil
}

// StartsOver says that the mesh has decided to start this pod on the node that owns it now, from its image or from a checkpoint: what
// there was of it is lost, or given up. No other pod is ever started from its image again; its state is the point.
func StartsOver(s state.Pod) bool {
	return s.Origin != nil && s.Origin.Kind != state.OriginFrozen && s.Origin.Epoch == s.Epoch
}

// AwaitsStart reports whether the pod must start over here and has not yet. Any local copy is then of an earlier incarnation.
func (o *Owner) AwaitsStart(s state.Pod) (bool, error) {
	if !StartsOver(s) {
		return false, nil
	}
	info, err := o.Driver.Info(s.UID)
	if errors.Is(err, driver.ErrNotFound) {
		return true, nil
	}
	return err == nil && info.Epoch < s.Epoch, err
}

// LockOwned claims a pod of this node for a change that a person wants; the caller gives it back.
func (o *Owner) LockOwned(what string, s state.Pod) (state.Pod, error) {
	if !o.Lock(s.UID) {
		return s, api.Errorf(api.FailedPrecondition, what, "it is being started, moved or removed").WithCure("try again when that has ended")
	}
	// It may have left before it was claimed; its new owner has to act then.
	now, ok := o.Owns(s)
	if !ok {
		o.Unlock(s.UID)
		return s, api.Errorf(api.Unavailable, what, "it has just been moved or removed").WithCure("try again")
	}
	return now, nil
}
