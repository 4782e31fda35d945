package resume

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"reflect"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/agent/internal/cluster"
	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/filesync"
	"github.com/drover-mesh/drover/agent/internal/images"
	"github.com/drover-mesh/drover/agent/internal/network"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/ownership"
	"github.com/drover-mesh/drover/agent/internal/replica"
	"github.com/drover-mesh/drover/agent/internal/restore"
	"github.com/drover-mesh/drover/agent/internal/storage"
	"github.com/drover-mesh/drover/agent/internal/target"
	"github.com/drover-mesh/drover/agent/internal/teardown"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/state"
)

// Resumer starts pods on this node from checkpoints and standbys.
type Resumer struct {
	Driver      driver.Restorer
	Node        *node.Node
	State       cluster.State
	Cache       *storage.Cache
	Checkpoints *checkpoint.Store
	FileSync    *filesync.Syncer
	Images      *images.Fetcher
	Owner       *ownership.Owner
	Packets     *network.Buffer
	Proposer    *cluster.Proposer
	Reach       func(ctx context.Context, point string)
	Replicas    *replica.Store
	Restorer    *restore.Restorer
	Router      *network.Router
	Target      *target.Target
	Teardown    *teardown.Teardown
	Log         *slog.Logger
}

// RestoreCheckpoint replaces a pod by what it was at a checkpoint that this node has, or makes it if it is gone. stop stops it where it
// runs. The pod is left alone as long as it is not clear that this node can take it.
func (rs *Resumer) RestoreCheckpoint(ctx context.Context, name string, stop func(context.Context, state.Pod) error) (state.Pod, error) {
	what := "restoring checkpoint " + name
	c, err := rs.Checkpoints.Get(name)
	if err != nil {
		return state.Pod{}, storage.CheckpointError(what, err)
	}
	if err := rs.fits(ctx, what, c); err != nil {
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
		return rs.recreate(ctx, what, c)
	}
	if !bytes.Equal(now.Manifest, c.Pod.Manifest) || !reflect.DeepEqual(now.Containers, c.Pod.Containers) || now.Addr != c.Pod.Addr {
		return now, api.Errorf(api.FailedPrecondition, what, "pod %s is another one by now: its manifest, images or address differ from those at the checkpoint", now.Name).
			WithCure("remove it first, if you don't need it any more: drover pod rm " + now.Name)
	}
	if now.Node != rs.Node.Name {
		if why := cmp.Or(now.Needs.Pinned, rs.State.View().Closed(rs.Node.Name, now.UID, now.Needs)); why != "" {
			return now, cluster.Unchanged(api.Errorf(api.FailedPrecondition, what, "%s can't take the pod: %s", rs.Node.Name, why))
		}
	}
	if !now.Stopped {
		if err := stop(ctx, now); err != nil {
			return now, err
		}
		if err := rs.State.Sync(ctx); err != nil {
			return now, fmt.Errorf("%s: %w", what, err)
		}
	}
	return rs.beginFrom(ctx, what, now.UID, state.RestorePod{
		UID: now.UID, Epoch: now.Epoch, From: now.Node, To: rs.Node.Name, Checkpoint: name, Taken: c.Taken, At: time.Now(),
	})
}

// recreate makes a pod that is gone from a checkpoint.
func (rs *Resumer) recreate(ctx context.Context, what string, c checkpoint.Checkpoint) (state.Pod, error) {
	uid := node.NewID()
	return rs.beginFrom(ctx, what, uid, state.CreatePod{
		Name: c.Pod.Name, UID: uid, Manifest: c.Pod.Manifest, Containers: c.Pod.Containers, Needs: c.Pod.Needs, Failover: c.Pod.Failover, Standby: c.Pod.Standby,
		Node: rs.Node.Name, Created: time.Now(), Checkpoint: c.Name, Taken: c.Taken, Addr: c.Pod.Addr, Family: c.Pod.Family(),
	})
}

// beginFrom proposes that a pod begins here from a checkpoint, and has it begin.
func (rs *Resumer) beginFrom(ctx context.Context, what, uid string, c state.Command) (state.Pod, error) {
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
	// It is agreed: that nobody waits any more changes nothing.
	if err := rs.Resume(context.WithoutCancel(ctx), *r.Pod); err != nil {
		return *r.Pod, api.Errorf(api.Internal, what, "%w", err).
			WithCure("it is tried again and again: see drover pod get " + r.Pod.Name + ". Or restore another checkpoint, or remove the pod")
	}
	return *r.Pod, nil
}

// fits returns an error that says why this host can't take the pod of a checkpoint.
func (rs *Resumer) fits(ctx context.Context, what string, c checkpoint.Checkpoint) error {
	var needs migrate.Facts
	if err := json.Unmarshal(c.Needs, &needs); err != nil {
		return fmt.Errorf("%s: reading what it needs: %w", what, err)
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

// plan is the plan of a pod that begins from a checkpoint. Until it runs, what is here of it is of no life.
func (rs *Resumer) plan(s state.Pod) migrate.Plan {
	plan := rs.Node.LocalPlan(s)
	plan.ID, plan.Pod.Epoch = fmt.Sprintf("resume-%s-%d", s.UID, s.Epoch), s.Epoch-1
	return plan
}

// Resume starts a pod from the checkpoint with which its life begins, and which this node has. An agent before this one may have
// been at it, and even have let the pod run.
func (rs *Resumer) Resume(ctx context.Context, s state.Pod) (err error) {
	plan := rs.plan(s)
	if ran, err := rs.Replicas.RanBeforeBoot(s.UID, s.Origin.Checkpoint); err != nil {
		return err
	} else if ran {
		rs.Log.Warn("a pod had just gone on from its standby when this host went down: it starts with the files that it has", "pod", s.Name)
		return rs.resumed(ctx, s)
	}
	if err := rs.Target.Cancel(ctx, plan); errors.Is(err, migrate.ErrRan) {
		return rs.resumed(ctx, s)
	} else if err != nil {
		return err
	}
	begun := time.Now()
	c, err := rs.Checkpoints.Get(s.Origin.Checkpoint)
	if err != nil {
		return err
	}
	if len(c.Pages) > 0 {
		plan.Mode = migrate.PreCopy
	}
	if err := errors.Join(rs.Replicas.SetRunning(s.UID, false), rs.Teardown.RemovePod(ctx, s, true), rs.Cache.Remove(s.UID)); err != nil {
		return fmt.Errorf("removing an earlier copy: %w", err)
	}
	if err := rs.Images.EnsureLayers(ctx, s); err != nil {
		return err
	}
	if err := rs.Target.Prepare(ctx, plan); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, rs.Checkpoints.Return(plan.ID)) }()
	if err := rs.unpack(ctx, plan, c); err != nil {
		return fmt.Errorf("reading checkpoint %s: %w", c.Name, err)
	}
	if err := rs.runRestored(ctx, plan); err != nil {
		if undone := rs.Target.Cancel(context.WithoutCancel(ctx), plan); !errors.Is(undone, migrate.ErrRan) {
			return errors.Join(fmt.Errorf("restoring checkpoint %s: %w", c.Name, err), undone)
		}
	}
	rs.Log.Warn("a pod goes on from a checkpoint", "pod", s.Name, "checkpoint", c.Name, "taken", c.Taken, "epoch", s.Epoch,
		"lost", s.Origin.Lost, "ms", time.Since(begun).Milliseconds())
	return rs.resumed(ctx, s)
}

// resumed makes a pod that runs this node's own.
func (rs *Resumer) resumed(ctx context.Context, s state.Pod) error {
	plan := rs.plan(s)
	if err := rs.Target.Release(ctx, plan); err != nil {
		return err
	}
	if err := rs.Driver.SetEpoch(s.UID, s.Epoch); err != nil {
		return err
	}
	return rs.Target.Forget(ctx, plan)
}

// Gated says whether a pod is being restored from a checkpoint here, and has not been let run.
func (rs *Resumer) Gated(uid string) bool {
	for _, s := range rs.State.View().Pods() {
		if s.UID == uid && ownership.StartsOver(s) && s.Origin.Checkpoint != "" {
			waits, err := rs.Owner.AwaitsStart(s)
			return (waits || err != nil) && rs.Restorer.Gated(rs.plan(s).ID)
		}
	}
	return false
}

// unpack puts what a checkpoint has where a restore looks for it.
func (rs *Resumer) unpack(ctx context.Context, plan migrate.Plan, c checkpoint.Checkpoint) error {
	if err := rs.unpackFiles(ctx, plan.Pod, c); err != nil {
		return err
	}
	if len(c.Pages) > 0 {
		if err := rs.Target.LoadStandby(ctx, plan, c); err != nil {
			return err
		}
	}
	images, err := rs.Checkpoints.Lend(c.Name, plan.ID)
	if err != nil {
		return err
	}
	return placeImages(filepath.Join(images, "images"), filepath.Join(rs.Node.MoveDir(plan.ID), "images"))
}

func (rs *Resumer) unpackFiles(ctx context.Context, s state.Pod, c checkpoint.Checkpoint) error {
	if c.Standby {
		return rs.Replicas.Promote(ctx, s, c.Name)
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
		if err := errors.Join(rs.FileSync.Apply(ctx, s, f), f.Close()); err != nil {
			return err
		}
	}
	return nil
}

// placeImages puts links to images into a directory that is ready for them. They can't be links to files: CRIU opens those when the
// container's root is its own.
func placeImages(from, to string) error {
	all, err := os.ReadDir(from)
	if err != nil {
		return err
	}
	for _, e := range all {
		at := filepath.Join(to, e.Name())
		if err := errors.Join(os.RemoveAll(at), os.Symlink(filepath.Join(from, e.Name()), at)); err != nil {
			return err
		}
	}
	return nil
}

// runRestored restores a pod whose images and files are in their places, and lets it run. Its peers have gone on without it: before it
// runs its TCP connections are ended. Unless they can't have: those of a pod that commits its output know nothing of it that its standby
// doesn't.
func (rs *Resumer) runRestored(ctx context.Context, plan migrate.Plan) error {
	r, err := rs.Target.Restore(ctx, plan)
	if err != nil {
		return err
	}
	if err := r.Wait(ctx); err != nil {
		return err
	}
	if s := plan.Pod; s.Origin.Kind != state.OriginStandby || !s.CommitsOutput() {
		if err := rs.disconnect(s); err != nil {
			return err
		}
		if err := rs.Packets.DropUnread(plan); err != nil { // the pod has read them since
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

// disconnect ends the TCP connections of a pod that doesn't run yet.
func (rs *Resumer) disconnect(s state.Pod) error {
	cut, err := rs.Router.Cutover(s.UID, "")
	if err != nil {
		return err
	}
	ended, err := cut.Disconnect()
	if err != nil {
		return err
	}
	rs.Log.Info("the TCP connections of a checkpoint are ended", "pod", s.Name, "connections", ended)
	return cut.OpenEgress()
}
