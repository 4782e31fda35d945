package resume

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/agent/internal/custody/ownership"
	"github.com/drover-mesh/drover/agent/internal/custody/replica"
	"github.com/drover-mesh/drover/agent/internal/custody/teardown"
	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/network/routing"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/node/events"
	"github.com/drover-mesh/drover/agent/internal/pipeline/restore"
	"github.com/drover-mesh/drover/agent/internal/pipeline/target"
	"github.com/drover-mesh/drover/agent/internal/storage"
	"github.com/drover-mesh/drover/agent/internal/transfer/filesync"
	"github.com/drover-mesh/drover/agent/internal/transfer/images"
	"github.com/drover-mesh/drover/agent/internal/transfer/paging"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/state"
)

// podDriver is what this package needs of the driver.
type podDriver interface {
	driver.Restorer
	driver.Files
	driver.Manifests
}

// Resumer starts pods on this node from checkpoints and standbys.
type Resumer struct {
	Driver       podDriver
	Node         *node.Node
	State        cluster.State
	Cache        *storage.Cache
	Checkpoints  *checkpoint.Store
	FileSync     *filesync.Syncer
	Images       *images.Fetcher
	MountTmpfs   func(state.Pod) (map[string]string, error) // mounts /dev/shm and the memory volumes of a pod that is yet to start
	Owner        *ownership.Owner
	Packets      *routing.Buffer
	PageReceiver *paging.Receiver
	Proposer     *cluster.Proposer
	Reach        func(ctx context.Context, point string) // called at the points where a drill can inject a fault
	Replicas     *replica.Store
	Restorer     *restore.Restorer
	Router       *routing.Router
	Start        func(context.Context, state.Pod) error // creates a locked pod on the files that it has, and starts it
	Target       *target.Target
	Teardown     *teardown.Teardown
	Events       *events.Log
	Log          *slog.Logger
}

// Pods is what a rollback needs of the running pod.
type Pods interface {
	// SameSpec reports whether two manifests differ only in what can change while a pod runs.
	SameSpec(a, b []byte) bool
	KillPod(context.Context, state.Pod) error
}

// RestoreCheckpoint rolls a pod back to a checkpoint on this node, or recreates the pod if it was removed. It stops the running
// pod only after it has checked that this node can take it.
func (rs *Resumer) RestoreCheckpoint(ctx context.Context, name string, pods Pods) (state.Pod, error) {
	what := "restoring checkpoint " + name
	c, err := rs.Checkpoints.Get(name)
	if err != nil {
		return state.Pod{}, storage.CheckpointError(what, err)
	}
	if err := rs.checkNode(ctx, what, c); err != nil {
		return state.Pod{}, err
	}
	if err := rs.Checkpoints.Verify(ctx, name); err != nil {
		return state.Pod{}, storage.CheckpointError(what, err)
	}
	if err := rs.Images.EnsureLayers(ctx, c.Pod); err != nil {
		return state.Pod{}, fmt.Errorf("%s: %w", what, err)
	}
	now, exists := rs.State.View().Pod(c.Pod.Name)
	if !exists {
		return rs.recreate(ctx, what, c, pods)
	}
	if now.Node != rs.Node.Name {
		if why := cmp.Or(now.Needs.Pinned, rs.State.View().Closed(rs.Node.Name, now.UID, now.Needs)); why != "" {
			return now, cluster.Unchanged(api.Errorf(api.FailedPrecondition, what, "%s can't take the pod: %s", rs.Node.Name, why))
		}
	}
	command, err := rs.rollback(what, now, c, pods)
	if err != nil {
		return now, err
	}
	if !now.Stopped {
		if err := pods.KillPod(ctx, now); err != nil {
			return now, err
		}
		if err := rs.State.Sync(ctx); err != nil {
			return now, fmt.Errorf("%s: %w", what, err)
		}
	}
	if command.Successor != nil {
		return rs.startFrom(ctx, what, command.Successor.UID, command)
	}
	return rs.startFrom(ctx, what, now.UID, command)
}

// recreate creates a removed pod again from a checkpoint.
func (rs *Resumer) recreate(ctx context.Context, what string, c checkpoint.Checkpoint, pods Pods) (state.Pod, error) {
	command := state.CreatePod{
		Name: c.Pod.Name, UID: node.NewID(), Manifest: c.Pod.Manifest, Containers: c.Pod.Containers, Needs: c.Pod.Needs, Failover: c.Pod.Failover,
		Standby: c.Pod.Standby, Node: rs.Node.Name, Created: time.Now(), Checkpoint: c.Name, Taken: c.Taken,
		Addr: c.Pod.Addr, Family: c.Pod.Family(),
	}
	switch o, applied := rs.State.View().ObjectNamed(state.ObjectPod, c.Pod.Name); {
	case applied && !pods.SameSpec(o.Manifest, c.Pod.Manifest):
		return state.Pod{}, updatedSince(what, o)
	case applied:
		command.Manifest, command.Object = o.Manifest, o.Version()
	case c.Pod.Needs.Daemon: // without its DaemonSet, no drain or node removal would account for it
		return state.Pod{}, api.Errorf(api.FailedPrecondition, what, "pod %s belonged to a DaemonSet, and was removed", c.Pod.Name).
			WithCure("apply the DaemonSet again, which starts a new pod")
	}
	return rs.startFrom(ctx, what, command.UID, command)
}

// startFrom commits a command that starts a pod here from a checkpoint, and then restores the pod.
func (rs *Resumer) startFrom(ctx context.Context, what, uid string, c state.Command) (state.Pod, error) {
	if !rs.Owner.Lock(uid) {
		return state.Pod{}, api.Errorf(api.FailedPrecondition, what, "the pod is being started, moved or removed").WithCure("try again when that has ended")
	}
	defer rs.Owner.Unlock(uid)
	r, err := rs.Proposer.ProposeAndSync(ctx, what, c)
	if err != nil {
		return state.Pod{}, err
	}
	if !r.OK {
		return state.Pod{}, api.Errorf(api.FailedPrecondition, what, "%s", r.Reason).WithCure(r.Cure)
	}
	if r.Pod.Next != nil {
		next, err := rs.awaitSuccessor(ctx, what, *r.Pod)
		if err != nil {
			return state.Pod{}, err
		}
		r.Pod = &next
	}
	// The command is committed, so the restore continues even if the caller gives up.
	if err := rs.Resume(context.WithoutCancel(ctx), *r.Pod); err != nil {
		return *r.Pod, api.Errorf(api.Internal, what, "%w", err).
			WithCure("the agent keeps retrying: see drover pod get " + r.Pod.Name + ". Or restore another checkpoint, or remove the pod")
	}
	return *r.Pod, nil
}

// checkNode returns an error if this node can't run the pod of a checkpoint.
func (rs *Resumer) checkNode(ctx context.Context, what string, c checkpoint.Checkpoint) error {
	var needs migrate.Facts
	if err := json.Unmarshal(c.Needs, &needs); err != nil {
		return fmt.Errorf("%s: reading its requirements: %w", what, err)
	}
	offer, err := rs.Target.Check(ctx, rs.Node.LocalPlan(c.Pod), needs)
	if err != nil {
		return fmt.Errorf("%s: %w", what, err)
	}
	if len(offer.Refusals) == 0 {
		return nil
	}
	e := api.Errorf(api.FailedPrecondition, what, "%s can't take the pod", rs.Node.Name)
	e.Refusals = cluster.APIRefusals(offer.Refusals)
	return cluster.Unchanged(e)
}

// plan returns the plan for restoring a pod from a checkpoint. It uses the previous epoch, so that the local copy does not
// count as the current incarnation until it runs.
func (rs *Resumer) plan(pod state.Pod) migrate.Plan {
	plan := rs.Node.LocalPlan(pod)
	plan.ID, plan.Pod.Epoch = fmt.Sprintf("resume-%s-%d", pod.UID, pod.Epoch), pod.Epoch-1
	return plan
}

// Resume starts a pod from the local checkpoint that its origin names. An earlier agent may have started the restore, or even
// resumed the pod.
func (rs *Resumer) Resume(ctx context.Context, pod state.Pod) (err error) {
	plan := rs.plan(pod)
	if ran, err := rs.Replicas.RanBeforeBoot(pod.UID, pod.Origin.Checkpoint); err != nil {
		return err
	} else if ran {
		rs.Log.Warn("the host went down just after a pod resumed from its standby; starting the pod with its current files", "pod", pod.Name)
		return rs.finish(ctx, pod)
	}
	if err := rs.Target.Cancel(ctx, plan); errors.Is(err, migrate.ErrRan) {
		return rs.finish(ctx, pod)
	} else if err != nil {
		return err
	}
	begun := time.Now()
	c, err := rs.Checkpoints.Get(pod.Origin.Checkpoint)
	if err != nil {
		return err
	}
	if len(c.Pages) > 0 {
		plan.Mode = migrate.PreCopy
	}
	if err := errors.Join(rs.Replicas.SetRunning(pod.UID, false), rs.Teardown.RemovePod(ctx, pod, true), rs.Cache.Remove(pod.UID)); err != nil {
		return fmt.Errorf("removing an earlier copy: %w", err)
	}
	if err := rs.Images.EnsureLayers(ctx, pod); err != nil {
		return err
	}
	if err := rs.Target.Prepare(ctx, plan); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, rs.Checkpoints.Return(plan.ID)) }()
	if err := rs.unpackFiles(ctx, plan.Pod, c); err != nil {
		return fmt.Errorf("reading checkpoint %s: %w", c.Name, err)
	}
	if err := rs.unpackMemory(ctx, plan, c); err != nil {
		return fmt.Errorf("reading checkpoint %s: %w", c.Name, err)
	}
	if why, err := rs.harm(ctx, pod, c); err != nil {
		return err
	} else if why != "" {
		return rs.restart(ctx, plan, pod, why)
	}
	if err := rs.runRestored(ctx, plan); err != nil {
		if cancelErr := rs.Target.Cancel(context.WithoutCancel(ctx), plan); !errors.Is(cancelErr, migrate.ErrRan) {
			return errors.Join(fmt.Errorf("restoring checkpoint %s: %w", c.Name, err), cancelErr)
		}
	}
	rs.Log.Warn("resumed a pod from a checkpoint", "pod", pod.Name, "checkpoint", c.Name, "taken", c.Taken, "epoch", pod.Epoch,
		"lost", pod.Origin.Lost, "ms", time.Since(begun).Milliseconds())
	return rs.finish(ctx, pod)
}

// finish completes the restore of a pod that now runs: it releases the held packets, records the epoch and cleans up.
func (rs *Resumer) finish(ctx context.Context, pod state.Pod) error {
	plan := rs.plan(pod)
	if err := rs.Target.Release(ctx, plan); err != nil {
		return err
	}
	if err := rs.Driver.SetEpoch(pod.UID, pod.Epoch); err != nil {
		return err
	}
	return rs.Target.Forget(ctx, plan)
}

// Gated reports whether a pod is being restored from a checkpoint here and has not been resumed yet.
func (rs *Resumer) Gated(uid string) bool {
	pod, _ := rs.State.View().PodByUID(uid)
	if !ownership.StartsOver(pod) || pod.Origin.Checkpoint == "" {
		return false
	}
	waiting, err := rs.Owner.AwaitsStart(pod)
	return (waiting || err != nil) && rs.Restorer.Gated(rs.plan(pod).ID)
}

// unpackMemory puts a checkpoint's memory and images where the restore expects them.
func (rs *Resumer) unpackMemory(ctx context.Context, plan migrate.Plan, c checkpoint.Checkpoint) error {
	if len(c.Pages) > 0 {
		if err := rs.Target.LoadStandby(ctx, plan, c); err != nil {
			return err
		}
	}
	images, err := rs.Checkpoints.Lend(c.Name, plan.ID)
	if err != nil {
		return err
	}
	return restore.LinkImages(filepath.Join(images, "images"), filepath.Join(rs.Node.MoveDir(plan.ID), "images"))
}

// unpackFiles writes a checkpoint's files to the pod's directories.
func (rs *Resumer) unpackFiles(ctx context.Context, pod state.Pod, c checkpoint.Checkpoint) error {
	if c.Standby {
		return rs.Replicas.Promote(ctx, pod, c.Name)
	}
	all, err := storage.Generations(c)
	if err != nil {
		return err
	}
	for _, n := range all {
		f, err := storage.OpenGeneration(rs.Checkpoints, c, n)
		if err != nil {
			return err
		}
		if err := errors.Join(rs.FileSync.Apply(ctx, pod, f), f.Close()); err != nil {
			return err
		}
	}
	return nil
}

// runRestored restores a pod whose images and files are in place, and resumes it. It first closes the pod's TCP connections,
// because their peers have moved on. A standby with output commit keeps them: its peers have seen nothing that the standby
// lacks.
func (rs *Resumer) runRestored(ctx context.Context, plan migrate.Plan) error {
	r, err := rs.Target.Restore(ctx, plan)
	if err != nil {
		return err
	}
	if err := r.Wait(ctx); err != nil {
		return err
	}
	if pod := plan.Pod; pod.Origin.Kind != state.OriginStandby || !pod.CommitsOutput() {
		if err := rs.disconnect(pod); err != nil {
			return err
		}
		if err := rs.Packets.DropUnread(plan); err != nil { // the pod read them after the checkpoint
			return err
		}
	}
	if err := rs.Replicas.SetRunning(plan.Pod.UID, true); err != nil {
		return err
	}
	rs.Reach(ctx, "checkpoint.gate")
	defer rs.Reach(ctx, "checkpoint.resumed")
	return r.Resume(ctx)
}

// disconnect closes the TCP connections of a pod that has not been resumed yet.
func (rs *Resumer) disconnect(pod state.Pod) error {
	cutover, err := rs.Router.Cutover(pod.UID, "")
	if err != nil {
		return err
	}
	ended, err := cutover.Disconnect()
	if err != nil {
		return err
	}
	rs.Log.Info("closed the TCP connections of a restored checkpoint", "pod", pod.Name, "connections", ended)
	return cutover.OpenEgress()
}
