package checkpointer

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/agent/internal/cluster"
	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/filesync"
	"github.com/drover-mesh/drover/agent/internal/freeze"
	"github.com/drover-mesh/drover/agent/internal/memsync"
	"github.com/drover-mesh/drover/agent/internal/network"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/ownership"
	"github.com/drover-mesh/drover/agent/internal/source"
	"github.com/drover-mesh/drover/agent/internal/storage"
	"github.com/drover-mesh/drover/state"
)

// Checkpointer takes checkpoints of this node's pods.
type Checkpointer struct {
	Driver      driver.Inspector
	Node        *node.Node
	State       cluster.State
	Checkpoints *checkpoint.Store
	FileSync    *filesync.Syncer
	Freezer     *freeze.Freezer
	Owner       *ownership.Owner
	Quota       *storage.Quota
	Reach       func(ctx context.Context, point string)
	Router      *network.Router
	Source      *source.Source
	Probes      driver.Probes
	MemSync     *memsync.Syncer
	Log         *slog.Logger
}

// Take makes a checkpoint of a pod of this node, which goes on as if nothing had been. After an error l is of no use any more.
func (cp *Checkpointer) Take(ctx context.Context, s state.Pod, c checkpoint.Checkpoint, l *Chain) (checkpoint.Checkpoint, error) {
	what := "making a checkpoint of pod " + s.Name
	s, err := cp.Owner.LockOwned(what, s)
	if err != nil {
		return c, err
	}
	cp.Owner.SetPurpose(ownership.Checkpointing, s.UID)
	goOn := cp.Probes.Pause(s.UID)
	free := sync.OnceFunc(func() { goOn(); cp.Owner.Unlock(s.UID) })
	defer free()

	facts, err := cp.Source.Facts(ctx, s)
	if err != nil {
		return c, api.Errorf(api.FailedPrecondition, what, "%w", err)
	}
	if len(facts.Refusals) > 0 {
		e := api.Errorf(api.FailedPrecondition, what, "it can't be restored from one")
		e.Refusals = cluster.APIRefusals(facts.Refusals)
		return c, e
	}
	if c.Needs, err = json.Marshal(facts); err != nil {
		return c, err
	}
	if !c.Standby { // which is here only until it is sent, and which a pod that runs must not go without
		if err := cp.Quota.Admit(ctx, l.spaceNeeded(facts), "the checkpoint"); err != nil {
			return c, storage.CheckpointError(what, err)
		}
	}
	draft, err := cp.Checkpoints.Draft(c.Name, l.spaceNeeded(facts))
	if err != nil {
		return c, storage.CheckpointError(what, err)
	}
	c.Pod, c.Node = s, cp.Node.Name
	c.Since = l.Last.Name
	if err = os.Mkdir(filepath.Join(draft.Dir, storage.FilesDir), 0o700); err == nil {
		c.Taken, c.Paused, err = cp.capture(ctx, s, draft.Dir, l, l.images(facts), func() { cp.Reach(ctx, "checkpoint.dumped") })
	}
	if err == nil && l.Memory != nil {
		c.Pages, err = json.Marshal(l.Memory.Sum)
	}
	free()
	if err == nil && c.Standby {
		c.Trees, err = json.Marshal(l.Files.Fingerprints())
	}
	if err == nil {
		c, err = draft.Commit(ctx, c)
	}
	if err != nil {
		return c, errors.Join(fmt.Errorf("%s: %w", what, err), draft.Discard())
	}
	l.Last = c
	level := slog.LevelInfo
	if c.Standby { // again and again
		level = slog.LevelDebug
	}
	cp.Log.Log(ctx, level, "a checkpoint was made", "pod", s.Name, "checkpoint", c.Name, "bytes", c.Size(), "paused_ms", c.Paused.Milliseconds())
	return c, nil
}

// ResumeInterrupted lets a pod go on that an agent before this one has frozen for a checkpoint.
func (cp *Checkpointer) ResumeInterrupted(ctx context.Context, s state.Pod) error {
	plan := cp.Node.LocalPlan(s)
	if _, err := os.Stat(cp.Node.MoveDir(plan.ID)); errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err := cp.Source.Resume(ctx, plan); err != nil {
		return fmt.Errorf("ending what a checkpoint had begun: %w", err)
	}
	cp.Log.Info("a pod goes on after a checkpoint that was interrupted", "pod", s.Name)
	return nil
}

// Remove deletes a checkpoint, unless a pod is being restored from it.
func (cp *Checkpointer) Remove(_ context.Context, name string) error {
	what := "removing checkpoint " + name
	for _, p := range cp.State.View().Pods() {
		if waits, err := cp.Owner.AwaitsStart(p); p.Node == cp.Node.Name && p.Origin != nil && p.Origin.Checkpoint == name && (waits || err != nil) {
			return api.Errorf(api.FailedPrecondition, what, "pod %s is being restored from it", p.Name).WithCure("wait until it runs, or remove the pod first")
		}
	}
	return storage.CheckpointError(what, cp.Checkpoints.Remove(name))
}
