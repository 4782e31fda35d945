package teardown

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/drover-mesh/drover/agent/internal/custody/copies"
	"github.com/drover-mesh/drover/agent/internal/custody/fencing"
	"github.com/drover-mesh/drover/agent/internal/custody/replica"
	"github.com/drover-mesh/drover/agent/internal/custody/sleepstore"
	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/network/flows"
	"github.com/drover-mesh/drover/agent/internal/network/routing"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/node/events"
	"github.com/drover-mesh/drover/agent/internal/storage"
	"github.com/drover-mesh/drover/agent/internal/transfer/paging"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
)

// podDriver is what this package needs of the pod driver.
type podDriver interface {
	driver.Files
	driver.Remover
}

// Teardown removes pods from this node, in an order that lets none of their packets escape.
type Teardown struct {
	Driver   podDriver
	Node     *node.Node
	State    cluster.State
	Cache    *storage.Cache
	Copies   *copies.Store
	Fence    *fencing.Enforcer
	Flows    *flows.Carrier
	Pagers   *paging.Pagers
	Replicas *replica.Store
	Router   *routing.Router
	Events   *events.Log

	volumes task.Locks // held from the decision to remove a volume until it is gone
}

// Delete removes a pod from this host and then from the mesh.
func (t *Teardown) Delete(ctx context.Context, s state.Pod) error {
	if err := t.RemovePod(ctx, s, false); err != nil {
		return err
	}
	if err := t.Replicas.PromoteVolumes(ctx, s); err != nil {
		return fmt.Errorf("saving the volumes of its standby (drover volume scrub drops a damaged one): %w", err)
	}
	r, err := t.State.Propose(ctx, state.DeletePod{Name: s.Name, UID: s.UID})
	if err != nil {
		return err
	}
	if !r.OK {
		return errors.New(r.Reason)
	}
	return nil
}

// RemovePod removes a pod and its data without sending a packet on its connections. If the pod has left for another node, its
// files are cached for a move back and the volumes that it holds are removed. What a failover has left is kept. RemovePod is idempotent.
func (t *Teardown) RemovePod(ctx context.Context, p state.Pod, left bool) error {
	return t.Fence.Without(ctx, p.UID, func() error { return t.removeAll(ctx, p, left) })
}

// Retire is RemovePod for a pod that has run here, when a move ends with another owner. That may have been a failover, which the
// view must show for the files to be kept.
func (t *Teardown) Retire(ctx context.Context, p state.Pod) error {
	if p.NeedsLease() {
		if err := t.State.Sync(ctx); err != nil {
			return err
		}
	}
	return t.RemovePod(ctx, p, true)
}

func (t *Teardown) removeAll(ctx context.Context, p state.Pod, left bool) error {
	// Remove the network first, or the kernel would reset the pod's connections as its processes die.
	if err := t.Router.RemovePod(ctx, p.UID); err != nil {
		return err
	}
	sleepers := sleepstore.Store{Node: t.Node}
	if err := sleepers.Spend(p.UID); err != nil { // its memory is of no use without its files
		return err
	}
	if err := t.Driver.Remove(ctx, p.UID); err != nil {
		return err
	}
	if err := errors.Join(t.Pagers.End(ctx, p.UID), sleepers.Remove(p.UID)); err != nil {
		return err
	}
	if err := t.Driver.Unmount(p); err != nil {
		return err
	}
	if err := t.Copies.SetAside(ctx, t.State.View(), p.UID); err != nil {
		return err
	}
	if err := t.removeFiles(p, left); err != nil {
		return err
	}
	return errors.Join(t.Flows.Forget(ctx, p), os.RemoveAll(t.restartFile(p.UID)), t.ClearFailure(p.UID), t.removeCheckpointWork(p.UID))
}

// removeCheckpointWork removes the work directories that checkpoints and restores of a removed pod have left.
func (t *Teardown) removeCheckpointWork(uid string) error {
	dirs, err := filepath.Glob(t.Node.MoveDir("resume-" + uid + "-*"))
	for _, dir := range append(dirs, t.Node.MoveDir(node.CaptureID(uid)), t.Node.MoveDir(node.SleepID(uid)), t.Node.MoveDir(node.WakeID(uid))) {
		err = errors.Join(err, os.RemoveAll(dir))
	}
	return err
}
