package target

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/drover-mesh/drover/agent/internal/custody/fencing"
	"github.com/drover-mesh/drover/agent/internal/custody/replica"
	"github.com/drover-mesh/drover/agent/internal/custody/teardown"
	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/driver/process"
	"github.com/drover-mesh/drover/agent/internal/mesh/peer"
	"github.com/drover-mesh/drover/agent/internal/network/flows"
	"github.com/drover-mesh/drover/agent/internal/network/routing"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/pipeline/admission"
	"github.com/drover-mesh/drover/agent/internal/pipeline/restore"
	"github.com/drover-mesh/drover/agent/internal/storage"
	"github.com/drover-mesh/drover/agent/internal/sys/disk"
	"github.com/drover-mesh/drover/agent/internal/transfer/filesync"
	"github.com/drover-mesh/drover/agent/internal/transfer/freeze"
	"github.com/drover-mesh/drover/agent/internal/transfer/paging"
	"github.com/drover-mesh/drover/agent/internal/transfer/sharing"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/pager/fill"
	"github.com/drover-mesh/drover/agent/route"
	"github.com/drover-mesh/drover/internal/support"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/volumes"
)

// podDriver is what this package needs of the pod driver.
type podDriver interface {
	driver.Inspector
	driver.Files
}

// Target is this node as the target of a move. It implements [migrate.Destination].
type Target struct {
	Driver       podDriver
	Node         *node.Node
	Cache        *storage.Cache
	Departed     func(context.Context, state.Pod) error // see [Target.AwaitDeparture]
	Fence        *fencing.Enforcer
	FileSync     *filesync.Syncer
	Flows        *flows.Carrier
	Freezer      *freeze.Freezer
	Layers       *volumes.Store
	Packets      *routing.Buffer
	PageReceiver *paging.Receiver
	Pagers       *paging.Pagers
	Replicas     *replica.Store
	Restorer     *restore.Restorer
	Router       *routing.Router
	Sharing      *sharing.Volumes
	View         func() state.View
	Tasks        *task.Group
	Teardown     *teardown.Teardown
	Admission    *admission.Checker
	Log          *slog.Logger
}

var _ migrate.Destination = (*Target)(nil)

// Check implements [migrate.Destination].
func (tr *Target) Check(ctx context.Context, p migrate.Plan, f migrate.Facts) (migrate.Offer, error) {
	offer, err := tr.Admission.Check(ctx, p, f)
	offer.Warnings = append(offer.Warnings, tr.Flows.TargetWarnings(p)...)
	return offer, err
}

// Prepare implements [migrate.Destination].
func (tr *Target) Prepare(ctx context.Context, p migrate.Plan) error {
	if p.Source != p.Target { // a restore from a local checkpoint already holds the pod's lock
		if err := tr.Departed(ctx, p.Pod); err != nil {
			return err
		}
	}
	if err := tr.Restorer.CancelEarly(ctx, p.ID); err != nil { // left by an earlier attempt
		return err
	}
	images := filepath.Join(tr.Node.MoveDir(p.ID), "images")
	dirs := []string{images}
	for _, c := range p.Pod.Containers {
		dirs = append(dirs, filepath.Join(images, c.Name))
	}
	if err := disk.EmptyDirs(dirs...); err != nil {
		return err
	}
	if err := errors.Join(tr.PageReceiver.Discard(ctx, p), tr.preloadPages(ctx, p)); err != nil { // drop old pages, then load the standby's
		return err
	}
	if p.Replaces() {
		return nil
	}
	return tr.prepareNetwork(ctx, p)
}

// PrepareLate does what Prepare and ApplyUpper leave out while a kubelet's pod has no sandbox here.
func (tr *Target) PrepareLate(ctx context.Context, p migrate.Plan) error {
	if err := tr.prepareNetwork(ctx, p); err != nil {
		return err
	}
	tr.Restorer.StartEarly(ctx, p)
	return tr.FileSync.Sync(p.Pod)
}

// AwaitDeparture returns when no earlier copy of the pod is being removed here.
func (tr *Target) AwaitDeparture(ctx context.Context, p state.Pod) error {
	return tr.Departed(ctx, p)
}

func (tr *Target) prepareNetwork(ctx context.Context, p migrate.Plan) error {
	if _, err := tr.Router.Prepare(ctx, p.Pod, true); err != nil {
		return fmt.Errorf("preparing the pod's network: %w", err)
	}
	if err := tr.Fence.Expect(ctx, p.Pod); err != nil {
		return fmt.Errorf("preparing the pod's fence: %w", err)
	}
	return tr.Flows.Expect(p.Pod)
}

// Ready implements [migrate.Destination].
func (tr *Target) Ready(ctx context.Context, p migrate.Plan) { tr.Restorer.Ready(ctx, p) }

// Restore implements [migrate.Destination].
func (tr *Target) Restore(ctx context.Context, p migrate.Plan) (migrate.Restore, error) {
	if p.Group != "" && len(p.Pod.HeldVolumes()) > 0 {
		if _, err := tr.Driver.MakeDirs(p.Pod); err != nil { // after a reboot, this mounts the volumes for their borrowers
			return nil, err
		}
	}
	r, err := tr.Restorer.Restore(ctx, p)
	if err != nil {
		return nil, err
	}
	return restoreWithConnections{r, func() error {
		return errors.Join(tr.Packets.AddDetours(p), tr.Flows.Load(p.Pod, filepath.Join(tr.Node.MoveDir(p.ID), "images")))
	}, func(ctx context.Context) error { return tr.Sharing.Meet(ctx, p.ID, sharing.Restored) }}, nil
}

// restoreWithConnections redirects the pod's closing connections and completes its tracked ones while CRIU restores it.
type restoreWithConnections struct {
	migrate.Restore
	add  func() error
	meet func(context.Context) error // waits for the pods that share its volumes
}

// Wait implements [migrate.Restore].
func (r restoreWithConnections) Wait(ctx context.Context) error {
	added := make(chan error, 1)
	go func() { added <- r.add() }()
	if err := cmp.Or(r.Restore.Wait(ctx), <-added); err != nil {
		return err
	}
	return r.meet(ctx)
}

// Cancel implements [migrate.Destination].
func (tr *Target) Cancel(ctx context.Context, p migrate.Plan) error {
	return tr.Restorer.Cancel(ctx, p)
}

// Release implements [migrate.Destination].
func (tr *Target) Release(ctx context.Context, p migrate.Plan) error {
	err := tr.Packets.ReleaseArrived(ctx, p)
	if errors.Is(err, route.ErrNoPod) { // the host has rebooted, or the pod has left: no packets are held
		return nil
	}
	if err == nil {
		err = tr.Pagers.Begin(ctx, p.Pod.UID)
	}
	tr.Pagers.Wake() // if the pager is lost, the pod must be stopped now, whatever the caller does next
	if errors.Is(err, fill.ErrLost) {
		return fmt.Errorf("%w: %w", migrate.ErrBereft, err)
	} else if err != nil {
		return err
	}
	tr.Tasks.Go(func(ctx context.Context) { process.FaultInArguments(ctx, tr.Driver, p.Pod) })
	select {
	case <-time.After(fill.WorkOff): // let the pod catch up first: limits, syncing and retiring the source can wait
	case <-ctx.Done():
		return ctx.Err()
	}
	tr.Freezer.ApplyLimits(ctx, p.Pod)
	return tr.FileSync.Sync(p.Pod)
}

// Discard implements [migrate.Destination].
func (tr *Target) Discard(ctx context.Context, p migrate.Plan) error {
	if err := tr.Restorer.Cancel(ctx, p); err != nil {
		return err
	}
	tr.Packets.AwaitRecall(ctx, p, tr.recallWindow(p))
	if err := tr.Teardown.RemovePod(ctx, p.Pod, true); err != nil {
		return err
	}
	if err := tr.PageReceiver.Discard(ctx, p); err != nil {
		return err
	}
	support.LogCRIU(tr.Log, p.ID, tr.Node.MoveDir(p.ID))
	return os.RemoveAll(tr.Node.MoveDir(p.ID))
}

// recallWindow returns how long to keep the pod's packets for its source. That fetches them only after it has ended its dump and thawed
// the pod. It never does if it was lost, or had not come to the freeze.
func (tr *Target) recallWindow(p migrate.Plan) time.Duration {
	_, err := os.Stat(filepath.Join(tr.Node.MoveDir(p.ID), "images", driver.HistoryImage))
	if now, _ := tr.View().PodByUID(p.Pod.UID); err != nil || now.Origin != nil && now.Origin.Epoch > p.Pod.Epoch {
		return peer.RecallWindow
	}
	return peer.ThawWindow
}

// Destroy implements [migrate.Destination].
func (tr *Target) Destroy(ctx context.Context, p migrate.Plan) error {
	if err := tr.Restorer.Destroy(ctx, p); err != nil {
		return err
	}
	if err := tr.Teardown.Retire(ctx, p.Pod); err != nil {
		return err
	}
	if err := tr.PageReceiver.Discard(ctx, p); err != nil {
		return err
	}
	support.LogCRIU(tr.Log, p.ID, tr.Node.MoveDir(p.ID))
	return os.RemoveAll(tr.Node.MoveDir(p.ID))
}

// Forget implements [migrate.Destination]. The page store is removed later, once the pod has all of its pages.
func (tr *Target) Forget(_ context.Context, p migrate.Plan) error {
	tr.Pagers.Wake()
	return errors.Join(tr.Flows.Arrived(p.Pod), tr.PageReceiver.Close(p.ID), os.RemoveAll(tr.Node.MoveDir(p.ID)))
}

// Fail implements [migrate.Destination]. The move's files stay until Forget: they tell a restarted agent that the pod has run.
func (tr *Target) Fail(ctx context.Context, p migrate.Plan, why string) error {
	return tr.Teardown.Fail(ctx, p.Pod, why)
}
