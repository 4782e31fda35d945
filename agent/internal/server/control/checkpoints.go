package control

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/agent/internal/failover/checkpointer"
	"github.com/drover-mesh/drover/agent/internal/failover/resume"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/mesh/offline"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/pods/supervisor"
	"github.com/drover-mesh/drover/agent/internal/storage"
	"github.com/drover-mesh/drover/agent/internal/transfer/images"
	"github.com/drover-mesh/drover/agent/internal/workloads/podapi"
	"github.com/drover-mesh/drover/state"
)

// Checkpoints serves the API for checkpoints.
type Checkpoints struct {
	Checkpointer *checkpointer.Checkpointer
	Checkpoints  *checkpoint.Store
	Node         *node.Node
	Images       *images.Fetcher
	ImagePeers   images.Peers
	Peers        *http.Client
	Pods         *podapi.Pods
	Quota        *storage.Quota
	Reader       *cluster.Reader
	Resumer      *resume.Resumer
	State        *offline.Mesh
	Supervisor   *supervisor.Supervisor
}

// CreateCheckpoint implements [api.Checkpoints].
func (h *Checkpoints) CreateCheckpoint(ctx context.Context, pod, name string) (api.Checkpoint, error) {
	p, err := h.Reader.HostPod(ctx, pod, "taking a checkpoint of pod "+pod, "checkpoints are not supported for those")
	if err != nil {
		return api.Checkpoint{}, err
	}
	if name == "" {
		name = pod + "-" + time.Now().UTC().Format("20060102-150405")
	}
	var chain checkpointer.Chain
	c, err := h.Checkpointer.Take(ctx, p, checkpoint.Checkpoint{Name: name}, &chain)
	return h.describeCheckpoint(c), errors.Join(err, chain.Close())
}

func (h *Checkpoints) describeCheckpoint(c checkpoint.Checkpoint) api.Checkpoint {
	return api.Checkpoint{
		Name: c.Name, Pod: c.Pod.Name, Node: h.Node.Name, Taken: c.Taken, PausedMS: api.Milliseconds(c.Paused), Size: c.Size(),
		Warnings: api.JoinWarnings(checkpointer.Warnings(c)),
	}
}

// ListCheckpoints implements [api.Checkpoints].
func (h *Checkpoints) ListCheckpoints(context.Context, bool) ([]api.Checkpoint, error) {
	all, err := h.Checkpoints.List()
	var out []api.Checkpoint
	for _, c := range all {
		if !c.Standby {
			out = append(out, h.describeCheckpoint(c))
		}
	}
	return out, err
}

// getVisible returns a checkpoint that users may see. Standbys are hidden, because they hold only incremental changes.
func (h *Checkpoints) getVisible(name string) (checkpoint.Checkpoint, error) {
	c, err := h.Checkpoints.Get(name)
	if err == nil && c.Standby {
		return c, fmt.Errorf("%w: %s is a standby", checkpoint.ErrNotFound, name)
	}
	return c, err
}

// RestoreCheckpoint implements [api.Checkpoints].
func (h *Checkpoints) RestoreCheckpoint(ctx context.Context, name, _ string) (api.Pod, error) {
	if _, err := h.getVisible(name); errors.Is(err, checkpoint.ErrNotFound) {
		if err := h.fetchCheckpoint(ctx, name); err != nil {
			return api.Pod{}, err
		}
	}
	if err := h.checkLevel(name); err != nil {
		return api.Pod{}, err
	}
	p, err := h.Resumer.RestoreCheckpoint(ctx, name, h)
	if err != nil {
		return api.Pod{}, err
	}
	out := h.Pods.Describe(p)
	if c, err := h.Checkpoints.Get(name); err == nil && c.Pod.Object.UID != "" && p.Object.UID == "" {
		out.Reason = "no workload or applied manifest has this pod any more: it runs on its own, and Services select it, until drover pod rm " + p.Name
	}
	return out, nil
}

// checkLevel refuses a checkpoint from a newer mesh if some agent of this one could not read its manifest.
func (h *Checkpoints) checkLevel(name string) error {
	what := "restoring checkpoint " + name
	c, err := h.Checkpoints.Get(name)
	if err != nil {
		return storage.CheckpointError(what, err)
	}
	m, err := podapi.ParseManifest(c.Pod.Manifest)
	if err != nil {
		return err
	}
	if r := h.State.View().Require(m.Requires()); !r.OK {
		return api.Errorf(api.FailedPrecondition, what, "%s", r.Reason).WithCure(r.Cure)
	}
	return nil
}

// SameSpec implements [resume.Pods].
func (*Checkpoints) SameSpec(a, b []byte) bool {
	first, firstErr := podapi.ParseManifest(a)
	second, secondErr := podapi.ParseManifest(b)
	return firstErr == nil && secondErr == nil && !first.NeedsRestart(second)
}

// KillPod stops a pod at once, on whichever node it runs.
func (h *Checkpoints) KillPod(ctx context.Context, p state.Pod) error {
	if p.Node == h.Node.Name {
		return h.Supervisor.Stop(ctx, p, 0)
	}
	return api.NewPeerClient(h.Peers, h.Node.Name, p.Node).StopPod(ctx, p.Name, 0)
}

// fetchCheckpoint copies a checkpoint from another node.
func (h *Checkpoints) fetchCheckpoint(ctx context.Context, name string) error {
	what := "fetching checkpoint " + name
	for _, node := range h.ImagePeers.Nodes() {
		from := api.NewPeerClient(h.Peers, h.Node.Name, node)
		all, err := from.ListCheckpoints(ctx, true)
		if err != nil || !slices.ContainsFunc(all, func(c api.Checkpoint) bool { return c.Name == name }) {
			continue
		}
		r, w := io.Pipe()
		go func() { w.CloseWithError(from.ExportCheckpoint(ctx, name, w)) }()
		_, err = h.Quota.ImportCheckpoint(ctx, "", r)
		_ = r.Close() // unblocks the writer
		if err != nil {
			return storage.CheckpointError(what+" from "+node, err)
		}
		return nil
	}
	return api.Errorf(api.NotFound, what, "no reachable node has it").WithCure("list the checkpoints with drover checkpoint ls")
}

// ExportCheckpoint implements [api.Checkpoints].
func (h *Checkpoints) ExportCheckpoint(ctx context.Context, name string, archive io.Writer) error {
	what := "exporting checkpoint " + name
	if _, err := h.getVisible(name); err != nil {
		return storage.CheckpointError(what, err)
	}
	return storage.CheckpointError(what, h.Checkpoints.Export(ctx, name, archive))
}

// ImportCheckpoint implements [api.Checkpoints].
func (h *Checkpoints) ImportCheckpoint(ctx context.Context, name, _ string, archive io.Reader) (api.Checkpoint, error) {
	c, err := h.Quota.ImportCheckpoint(ctx, name, archive)
	if err != nil {
		return api.Checkpoint{}, storage.CheckpointError("importing a checkpoint", err)
	}
	return h.describeCheckpoint(c), nil
}

// RemoveCheckpoint implements [api.Checkpoints].
func (h *Checkpoints) RemoveCheckpoint(ctx context.Context, name string) error {
	return h.Checkpointer.Remove(ctx, name)
}
