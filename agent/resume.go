package agent

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/state"
)

// restoreCheckpoint replaces a pod by what it was at a checkpoint that this node has, or makes it if it is gone. stop stops it where it
// runs. The pod is left alone as long as it is not clear that this node can take it.
func (p *pods) restoreCheckpoint(ctx context.Context, name string, stop func(context.Context, state.Pod) error) (state.Pod, error) {
	what := "restoring checkpoint " + name
	c, err := p.checkpoints.Get(name)
	if err != nil {
		return state.Pod{}, checkpointError(what, err)
	}
	if err := p.fits(ctx, what, c); err != nil {
		return state.Pod{}, err
	}
	if err := p.checkpoints.Verify(ctx, name); err != nil {
		return state.Pod{}, checkpointError(what, err)
	}
	if err := p.images.EnsureLayers(ctx, c.Pod); err != nil {
		return state.Pod{}, fmt.Errorf("%s: %w", what, err)
	}
	now, exists := p.ledger.View().Pod(c.Pod.Name)
	if !exists {
		return p.recreate(ctx, what, c)
	}
	if !bytes.Equal(now.Manifest, c.Pod.Manifest) || !reflect.DeepEqual(now.Containers, c.Pod.Containers) || now.Addr != c.Pod.Addr {
		return now, api.Errorf(api.FailedPrecondition, what, "pod %s is another one by now: its manifest, images or address differ from those at the checkpoint", now.Name).
			WithCure("remove it first, if you don't need it any more: drover pod rm " + now.Name)
	}
	if now.Node != p.node {
		if why := cmp.Or(now.Needs.Pinned, p.ledger.View().Closed(p.node, now.UID, now.Needs)); why != "" {
			return now, unchanged(api.Errorf(api.FailedPrecondition, what, "%s can't take the pod: %s", p.node, why))
		}
	}
	if !now.Stopped {
		if err := stop(ctx, now); err != nil {
			return now, err
		}
		if err := p.ledger.Sync(ctx); err != nil {
			return now, fmt.Errorf("%s: %w", what, err)
		}
	}
	return p.beginFrom(ctx, what, now.UID, state.RestorePod{
		UID: now.UID, Epoch: now.Epoch, From: now.Node, To: p.node, Checkpoint: name, Taken: c.Taken, At: time.Now(),
	})
}

// recreate makes a pod that is gone from a checkpoint.
func (p *pods) recreate(ctx context.Context, what string, c checkpoint.Checkpoint) (state.Pod, error) {
	uid := newID()
	return p.beginFrom(ctx, what, uid, state.CreatePod{
		Name: c.Pod.Name, UID: uid, Manifest: c.Pod.Manifest, Containers: c.Pod.Containers, Needs: c.Pod.Needs, Failover: c.Pod.Failover, Standby: c.Pod.Standby,
		Node: p.node, Created: time.Now(), Checkpoint: c.Name, Taken: c.Taken, Addr: c.Pod.Addr, Family: c.Pod.Family(),
	})
}

// beginFrom proposes that a pod begins here from a checkpoint, and has it begin.
func (p *pods) beginFrom(ctx context.Context, what, uid string, c state.Command) (state.Pod, error) {
	if !p.takeSoon(uid) {
		return state.Pod{}, api.Errorf(api.FailedPrecondition, what, "the pod is being started, moved or removed").WithCure("try again when that has ended")
	}
	defer p.give(uid)
	r, err := p.askAndHear(ctx, what, c)
	if err != nil {
		return state.Pod{}, err
	}
	if !r.OK {
		return state.Pod{}, api.Errorf(api.FailedPrecondition, what, "%s", r.Reason)
	}
	// It is agreed: that nobody waits any more changes nothing.
	if err := p.startOver(context.WithoutCancel(ctx), *r.Pod); err != nil {
		return *r.Pod, api.Errorf(api.Internal, what, "%w", err).
			WithCure("it is tried again and again: see drover pod get " + r.Pod.Name + ". Or restore another checkpoint, or remove the pod")
	}
	return *r.Pod, nil
}

// fits returns an error that says why this host can't take the pod of a checkpoint.
func (p *pods) fits(ctx context.Context, what string, c checkpoint.Checkpoint) error {
	var needs migrate.Facts
	if err := json.Unmarshal(c.Needs, &needs); err != nil {
		return fmt.Errorf("%s: reading what it needs: %w", what, err)
	}
	offer, err := (destination{p.host}).Check(ctx, p.goingNowhere(c.Pod), needs)
	if err != nil {
		return fmt.Errorf("%s: %w", what, err)
	}
	if len(offer.Refusals) == 0 {
		return nil
	}
	e := api.Errorf(api.FailedPrecondition, what, "%s can't take the pod", p.node)
	e.Refusals = refusalsOf(offer.Refusals)
	return unchanged(e)
}

// resuming is the plan of a pod that begins from a checkpoint. Until it runs, what is here of it is of no life.
func (p *pods) resuming(s state.Pod) migrate.Plan {
	plan := p.goingNowhere(s)
	plan.ID, plan.Pod.Epoch = fmt.Sprintf("resume-%s-%d", s.UID, s.Epoch), s.Epoch-1
	return plan
}

// resumeCheckpoint starts a pod from the checkpoint with which its life begins, and which this node has. An agent before this one may have
// been at it, and even have let the pod run.
func (p *pods) resumeCheckpoint(ctx context.Context, s state.Pod) (err error) {
	plan, d := p.resuming(s), destination{p.host}
	if ran, err := p.replicas.ranBefore(s.UID, s.Origin.Checkpoint); err != nil {
		return err
	} else if ran {
		p.log.Warn("a pod had just gone on from its standby when this host went down: it starts with the files that it has", "pod", s.Name)
		return p.resumed(ctx, s)
	}
	if err := d.Cancel(ctx, plan); errors.Is(err, migrate.ErrRan) {
		return p.resumed(ctx, s)
	} else if err != nil {
		return err
	}
	begun := time.Now()
	c, err := p.checkpoints.Get(s.Origin.Checkpoint)
	if err != nil {
		return err
	}
	if len(c.Pages) > 0 {
		plan.Mode = migrate.PreCopy
	}
	if err := errors.Join(p.replicas.run(s.UID, false), p.removePod(ctx, s, true), p.kept.drop(s.UID)); err != nil {
		return fmt.Errorf("removing an earlier copy: %w", err)
	}
	if err := p.images.EnsureLayers(ctx, s); err != nil {
		return err
	}
	if err := d.Prepare(ctx, plan); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, p.checkpoints.Return(plan.ID)) }()
	if err := p.unpack(ctx, plan, c); err != nil {
		return fmt.Errorf("reading checkpoint %s: %w", c.Name, err)
	}
	if err := p.runRestored(ctx, plan); err != nil {
		if undone := d.Cancel(context.WithoutCancel(ctx), plan); !errors.Is(undone, migrate.ErrRan) {
			return errors.Join(fmt.Errorf("restoring checkpoint %s: %w", c.Name, err), undone)
		}
	}
	p.log.Warn("a pod goes on from a checkpoint", "pod", s.Name, "checkpoint", c.Name, "taken", c.Taken, "epoch", s.Epoch,
		"lost", s.Origin.Lost, "ms", time.Since(begun).Milliseconds())
	return p.resumed(ctx, s)
}

// resumed makes a pod that runs this node's own.
func (p *pods) resumed(ctx context.Context, s state.Pod) error {
	plan, d := p.resuming(s), destination{p.host}
	if err := d.Release(ctx, plan); err != nil {
		return err
	}
	if err := p.runtime.Renew(s.UID, s.Epoch); err != nil {
		return err
	}
	return d.Forget(ctx, plan)
}

// gatedFrom says whether a pod is being restored from a checkpoint here, and has not been let run.
func (p *pods) gatedFrom(uid string) bool {
	for _, s := range p.ledger.View().Pods() {
		if s.UID == uid && beginsAnew(s) && s.Origin.Checkpoint != "" {
			waits, err := p.awaitsStart(s)
			return (waits || err != nil) && p.gated(p.resuming(s).ID)
		}
	}
	return false
}

// unpack puts what a checkpoint has where a restore looks for it.
func (p *pods) unpack(ctx context.Context, plan migrate.Plan, c checkpoint.Checkpoint) error {
	if err := p.unpackFiles(ctx, plan.Pod, c); err != nil {
		return err
	}
	if len(c.Pages) > 0 {
		if err := (destination{p.host}).unpackMemory(ctx, plan, c); err != nil {
			return err
		}
	}
	images, err := p.checkpoints.Lend(c.Name, plan.ID)
	if err != nil {
		return err
	}
	return placeImages(filepath.Join(images, "images"), filepath.Join(p.moveDir(plan.ID), "images"))
}

func (p *pods) unpackFiles(ctx context.Context, s state.Pod, c checkpoint.Checkpoint) error {
	if c.Standby {
		return p.replicas.give(ctx, s, c.Name)
	}
	all, err := generations(c)
	if err != nil {
		return err
	}
	for _, n := range all {
		f, err := p.openGeneration(c, n)
		if err != nil {
			return err
		}
		if err := errors.Join(p.applyFiles(ctx, s, f), f.Close()); err != nil {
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
func (p *pods) runRestored(ctx context.Context, plan migrate.Plan) error {
	r, err := (destination{p.host}).Restore(ctx, plan)
	if err != nil {
		return err
	}
	if err := r.Wait(ctx); err != nil {
		return err
	}
	if s := plan.Pod; s.Origin.Kind != state.OriginStandby || !s.CommitsOutput() {
		if err := p.disconnect(s); err != nil {
			return err
		}
		if err := p.forgetUnread(plan); err != nil { // the pod has read them since
			return err
		}
	}
	if err := p.replicas.run(plan.Pod.UID, true); err != nil {
		return err
	}
	p.reach(ctx, "checkpoint.gate")
	defer p.reach(ctx, "checkpoint.resumed")
	return r.Resume(ctx)
}

// disconnect ends the TCP connections of a pod that doesn't run yet.
func (p *pods) disconnect(s state.Pod) error {
	cut, err := p.router.Cutover(s.UID, "")
	if err != nil {
		return err
	}
	ended, err := cut.Disconnect()
	if err != nil {
		return err
	}
	p.log.Info("the TCP connections of a checkpoint are ended", "pod", s.Name, "connections", ended)
	return cut.OpenEgress()
}
