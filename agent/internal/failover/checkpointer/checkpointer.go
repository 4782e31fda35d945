package checkpointer

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/agent/internal/custody/ownership"
	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/network/routing"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/pipeline/source"
	"github.com/drover-mesh/drover/agent/internal/preserve"
	"github.com/drover-mesh/drover/agent/internal/storage"
	"github.com/drover-mesh/drover/agent/internal/transfer/filesync"
	"github.com/drover-mesh/drover/agent/internal/transfer/freeze"
	"github.com/drover-mesh/drover/agent/internal/transfer/memsync"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/state"
)

type podDriver interface {
	driver.Inspector
	driver.Manifests
	driver.Files
}

// Checkpointer takes checkpoints of this node's pods.
type Checkpointer struct {
	Driver      podDriver
	Node        *node.Node
	State       cluster.State
	Checkpoints *checkpoint.Store
	FileSync    *filesync.Syncer
	Freezer     *freeze.Freezer
	Owner       *ownership.Owner
	Quota       *storage.Quota
	Reach       func(ctx context.Context, point string) // called at the points where a drill can inject a fault
	Router      *routing.Router
	Source      *source.Source
	Probes      driver.Probes
	MemSync     *memsync.Syncer
	Log         *slog.Logger
}

// Take takes the next checkpoint in chain of a local pod, and lets the pod keep running. If it fails after the capture has
// started, the chain can't be used any more.
func (cp *Checkpointer) Take(ctx context.Context, pod state.Pod, c checkpoint.Checkpoint, chain *Chain) (checkpoint.Checkpoint, error) {
	what := "making a checkpoint of pod " + pod.Name
	pod, err := cp.Owner.LockOwned(what, pod)
	if err != nil {
		return c, err
	}
	cp.Owner.SetPurpose(ownership.Checkpointing, pod.UID)
	resumeProbes := cp.Probes.Pause(pod.UID)
	unlock := sync.OnceFunc(func() { resumeProbes(); cp.Owner.Unlock(pod.UID) })
	defer unlock()

	facts, err := cp.Source.CheckpointFacts(ctx, pod)
	if err != nil {
		return c, api.Errorf(api.FailedPrecondition, what, "%w", err)
	}
	for _, loss := range preserve.Losses(facts.Uses, preserve.End{Node: cp.Node.Name, Kinds: facts.Host.Preserves}) {
		if loss.Refuse {
			facts.Refusals = append(facts.Refusals, migrate.Refusal{Node: loss.Node, Reason: loss.Reason, Cure: loss.Fix})
		} else {
			facts.NotKept = append(facts.NotKept, loss.String())
		}
	}
	if len(facts.Refusals) > 0 {
		e := api.Errorf(api.FailedPrecondition, what, "the pod could not be restored from it")
		e.Refusals = cluster.APIRefusals(facts.Refusals)
		return c, e
	}
	settings, err := cp.Driver.Settings(pod)
	if err != nil {
		return c, err
	}
	if err := checkLeases(what, facts.Harms, settings.Accept); err != nil {
		return c, err
	}
	if !c.Standby { // a standby stays here only until it is sent, and a running pod must not go without one
		if err := cp.Quota.Admit(ctx, chain.spaceNeeded(facts), "the checkpoint"); err != nil {
			return c, storage.CheckpointError(what, err)
		}
	}
	draft, err := cp.Checkpoints.Draft(c.Name, chain.spaceNeeded(facts))
	if err != nil {
		return c, storage.CheckpointError(what, err)
	}
	c.Pod, c.Node = pod, cp.Node.Name
	c.Since = chain.Last.Name
	if err = os.Mkdir(filepath.Join(draft.Dir, storage.FilesDir), 0o700); err == nil {
		c.Taken, c.Paused, err = cp.capture(ctx, pod, draft.Dir, chain, chain.imageBytes(facts), func(harms []preserve.Harm) {
			facts.Harms = harms
			cp.Reach(ctx, "checkpoint.dumped")
		})
	}
	if err == nil {
		err = cp.Source.Sharing.CheckSoleWriter(pod) // another may have started meanwhile
	}
	if err == nil {
		facts.NotKept = append(facts.NotKept, harmWarnings(facts.Harms, settings.Accept)...)
		c.Needs, err = json.Marshal(facts)
	}
	if err == nil && chain.Memory != nil {
		c.Pages, err = json.Marshal(chain.Memory.Sum)
	}
	unlock()
	if err == nil && c.Standby {
		c.Taken = inOrder(c.Taken, pod, chain.Last)
		c.Trees, err = json.Marshal(chain.Files.Fingerprints())
	}
	if err == nil {
		c, err = draft.Commit(ctx, c)
	}
	if err != nil {
		return c, errors.Join(fmt.Errorf("%s: %w", what, err), draft.Discard())
	}
	chain.Last = c
	level := slog.LevelInfo
	if c.Standby { // standbys are frequent
		level = slog.LevelDebug
	}
	cp.Log.Log(ctx, level, "took a checkpoint", "pod", pod.Name, "checkpoint", c.Name, "bytes", c.Size(), "paused_ms", c.Paused.Milliseconds())
	return c, nil
}

// restartsBecause starts the warning that a checkpoint's memory won't be restored.
const restartsBecause = "a restore restarts the pod on its files, without its memory, because "

// harmWarnings says what the harms mean for a restore on any node.
func harmWarnings(harms []preserve.Harm, accepted preserve.Accepted) (lines []string) {
	for _, h := range preserve.Done(harms, preserve.Changes{}) {
		line := h.AsAccepted()
		if !accepted.Has(h.Name) {
			accept := fmt.Sprintf("to let later checkpoints resume all the same, annotate it with %s: %s", preserve.AcceptAnnotation, h.Name)
			line = fmt.Sprintf("%s%s (%s)", restartsBecause, h.Reason, strings.TrimPrefix(h.Fix+"; "+accept, "; "))
		}
		lines = append(lines, strings.ReplaceAll(line, "\n", " "))
	}
	return lines
}

// Restarts returns the warning that a checkpoint's memory won't be restored on any node, or "".
func Restarts(c checkpoint.Checkpoint) string {
	for _, w := range Warnings(c) {
		if strings.HasPrefix(w, restartsBecause) {
			return w
		}
	}
	return ""
}

// Warnings returns what a checkpoint has not kept of its pod.
func Warnings(c checkpoint.Checkpoint) []string {
	var facts migrate.Facts
	_ = json.Unmarshal(c.Needs, &facts) // a restore reports a checkpoint that can't be read
	return facts.NotKept
}

// ResumeInterrupted resumes a pod that an earlier agent froze for a checkpoint.
func (cp *Checkpointer) ResumeInterrupted(ctx context.Context, pod state.Pod) error {
	plan := cp.Node.LocalPlan(pod)
	if _, err := os.Stat(cp.Node.MoveDir(plan.ID)); errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err := cp.Source.Resume(ctx, plan); err != nil {
		return fmt.Errorf("cleaning up an interrupted checkpoint: %w", err)
	}
	cp.Log.Info("resumed a pod after an interrupted checkpoint", "pod", pod.Name)
	return nil
}

// Remove deletes a checkpoint, unless a pod is being restored from it.
func (cp *Checkpointer) Remove(_ context.Context, name string) error {
	what := "removing checkpoint " + name
	for _, p := range cp.State.View().Pods() {
		if waiting, err := cp.Owner.AwaitsStart(p); p.Node == cp.Node.Name && p.Origin != nil && p.Origin.Checkpoint == name && (waiting || err != nil) {
			return api.Errorf(api.FailedPrecondition, what, "pod %s is being restored from it", p.Name).
				WithCure("wait until it runs, or remove the pod first")
		}
	}
	return storage.CheckpointError(what, cp.Checkpoints.Remove(name))
}

// checkLeases refuses the one harm that taking a checkpoint does to the running pod.
func checkLeases(what string, harms []preserve.Harm, accepted preserve.Accepted) error {
	for _, h := range harms {
		if h.Name == preserve.WriteLease && !accepted.Has(h.Name) {
			return api.Errorf(api.FailedPrecondition, what, "%s", h.Reason).
				WithCure(fmt.Sprintf("to accept this, annotate the pod with %s: %s", preserve.AcceptAnnotation, h.Name))
		}
	}
	return nil
}
