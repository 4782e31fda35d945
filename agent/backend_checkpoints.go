package agent

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/state"
)

// CreateCheckpoint implements [api.Checkpoints].
func (b *backend) CreateCheckpoint(ctx context.Context, pod, name string) (api.Checkpoint, error) {
	p, err := b.pod(ctx, pod)
	if err != nil {
		return api.Checkpoint{}, err
	}
	if name == "" {
		name = pod + "-" + time.Now().UTC().Format("20060102-150405")
	}
	var alone lineage
	c, err := b.pods.checkpoint(ctx, p, checkpoint.Checkpoint{Name: name}, &alone)
	return b.describeCheckpoint(c), errors.Join(err, alone.close())
}

func (b *backend) describeCheckpoint(c checkpoint.Checkpoint) api.Checkpoint {
	return api.Checkpoint{Name: c.Name, Pod: c.Pod.Name, Node: b.config.Node, Taken: c.Taken, PausedMS: api.Milliseconds(c.Paused), Size: c.Size()}
}

// ListCheckpoints implements [api.Checkpoints].
func (b *backend) ListCheckpoints(context.Context, bool) ([]api.Checkpoint, error) {
	all, err := b.pods.checkpoints.List()
	var out []api.Checkpoint
	for _, c := range all {
		if !c.Standby {
			out = append(out, b.describeCheckpoint(c))
		}
	}
	return out, err
}

// shown returns a checkpoint that people know of: no standby, which has the changes since another one alone.
func (b *backend) shown(name string) (checkpoint.Checkpoint, error) {
	c, err := b.pods.checkpoints.Get(name)
	if err == nil && c.Standby {
		return c, fmt.Errorf("%w: %s is a standby", checkpoint.ErrNotFound, name)
	}
	return c, err
}

// RestoreCheckpoint implements [api.Checkpoints].
func (b *backend) RestoreCheckpoint(ctx context.Context, name, _ string) (api.Pod, error) {
	if _, err := b.shown(name); errors.Is(err, checkpoint.ErrNotFound) {
		if err := b.fetchCheckpoint(ctx, name); err != nil {
			return api.Pod{}, err
		}
	}
	p, err := b.pods.restoreCheckpoint(ctx, name, b.halt)
	if err != nil {
		return api.Pod{}, err
	}
	return b.describe(p), nil
}

// halt ends the processes of a pod, wherever it is, at once.
func (b *backend) halt(ctx context.Context, p state.Pod) error {
	if p.Node == b.config.Node {
		return b.pods.stop(ctx, p, 0)
	}
	return api.NewPeerClient(b.peers, b.config.Node, p.Node).StopPod(ctx, p.Name, 0)
}

// fetchCheckpoint copies a checkpoint that another node has.
func (b *backend) fetchCheckpoint(ctx context.Context, name string) error {
	what := "fetching checkpoint " + name
	for _, node := range b.images.peers.Nodes() {
		from := api.NewPeerClient(b.peers, b.config.Node, node)
		all, err := from.ListCheckpoints(ctx, true)
		if err != nil || !slices.ContainsFunc(all, func(c api.Checkpoint) bool { return c.Name == name }) {
			continue
		}
		r, w := io.Pipe()
		go func() { w.CloseWithError(from.ExportCheckpoint(ctx, name, w)) }()
		_, err = b.pods.importCheckpoint(ctx, "", r)
		_ = r.Close() // so that who writes ends
		if err != nil {
			return checkpointError(what+" from "+node, err)
		}
		return nil
	}
	return api.Errorf(api.NotFound, what, "no node that answers has it").WithCure("drover checkpoint ls shows them")
}

// RemoveCheckpoint implements [api.Checkpoints].
func (b *backend) RemoveCheckpoint(_ context.Context, name string) error {
	what := "removing checkpoint " + name
	for _, p := range b.pods.ledger.View().Pods() {
		if waits, err := b.pods.awaitsStart(p); p.Node == b.config.Node && p.Origin != nil && p.Origin.Checkpoint == name && (waits || err != nil) {
			return api.Errorf(api.FailedPrecondition, what, "pod %s is being restored from it", p.Name).WithCure("wait until it runs, or remove the pod first")
		}
	}
	return checkpointError(what, b.pods.checkpoints.Remove(name))
}

// ExportCheckpoint implements [api.Checkpoints].
func (b *backend) ExportCheckpoint(ctx context.Context, name string, archive io.Writer) error {
	what := "exporting checkpoint " + name
	if _, err := b.shown(name); err != nil {
		return checkpointError(what, err)
	}
	return checkpointError(what, b.pods.checkpoints.Export(ctx, name, archive))
}

// ImportCheckpoint implements [api.Checkpoints].
func (b *backend) ImportCheckpoint(ctx context.Context, name, _ string, archive io.Reader) (api.Checkpoint, error) {
	c, err := b.pods.importCheckpoint(ctx, name, archive)
	if err != nil {
		return api.Checkpoint{}, checkpointError("importing a checkpoint", err)
	}
	return b.describeCheckpoint(c), nil
}

func (h *host) importCheckpoint(ctx context.Context, name string, archive io.Reader) (checkpoint.Checkpoint, error) {
	return h.checkpoints.Import(ctx, name, archive, func(c checkpoint.Checkpoint) error { return h.withinLimit(ctx, c.Size(), "the checkpoint") })
}
