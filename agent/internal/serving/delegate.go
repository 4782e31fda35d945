package serving

import (
	"context"
	"io"
	"slices"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/authz"
	"github.com/drover-mesh/drover/agent/pod"
	"github.com/drover-mesh/drover/state"
)

// plainNode is how a server of a strict mesh passes requests to a plain node. It first permits what the node will have to
// propose, and does itself what only servers may.
type plainNode struct {
	api.API
	name    string
	server  *Server
	permits authz.Permits
}

// delegate implements [api.HandlerConfig.Delegate].
func (s *Server) delegate(node string, client api.API) api.API {
	if s.Links.Trust.Trusts(node) {
		return client
	}
	return plainNode{API: client, name: node, server: s, permits: authz.Permits{Proposer: s.Proposer}}
}

func (n plainNode) RunPod(ctx context.Context, manifest []byte, node string) (api.Pod, error) {
	proposed, err := pod.ParseManifest(manifest)
	if err != nil {
		return api.Pod{}, err
	}
	if err := n.permits.Create(ctx, n.name, proposed, state.ObjectVersion{}); err != nil {
		return api.Pod{}, err
	}
	return n.API.RunPod(ctx, manifest, node)
}

func (n plainNode) Migrate(ctx context.Context, name, to string, o api.MoveOptions, progress api.Progress) (api.Report, error) {
	p, err := n.server.Reader.Pod(ctx, name)
	if err != nil {
		return api.Report{}, err
	}
	if err := n.permits.Move(ctx, p, to); err != nil {
		return api.Report{}, err
	}
	return n.API.Migrate(ctx, name, to, o, progress)
}

func (n plainNode) ReplicatePod(ctx context.Context, name string, standby *api.Standby) (api.Pod, error) {
	return n.server.Backend.ReplicatePod(ctx, name, standby)
}

func (n plainNode) DrainNode(ctx context.Context, node string, o api.DrainOptions, progress api.DrainProgress) (api.DrainReport, error) {
	if o.DryRun {
		return n.API.DrainNode(ctx, node, o, progress)
	}
	return n.server.Backend.DrainNode(ctx, node, o, progress)
}

func (n plainNode) UndrainNode(ctx context.Context, node string, o api.DrainOptions, progress api.DrainProgress) (api.DrainReport, error) {
	return n.server.Backend.UndrainNode(ctx, node, o, progress)
}

func (n plainNode) CancelDrain(ctx context.Context, node string) error {
	return n.server.Backend.CancelDrain(ctx, node)
}

func (n plainNode) RestoreCheckpoint(ctx context.Context, name, node string) (api.Pod, error) {
	copies, err := n.server.checkpoints(ctx, name)
	if err != nil {
		return api.Pod{}, err
	}
	p, from, err := restoreSource(n.server.Quorum.View(), copies, n.name, n.server.Links.Trust.Trusts)
	if err != nil {
		return api.Pod{}, err
	}
	if !slices.ContainsFunc(copies, func(c api.Checkpoint) bool { return c.Node == n.name }) { // a plain node can't fetch it
		r, w := io.Pipe()
		defer r.Close() // unblocks the writer
		go func() { w.CloseWithError(n.server.at(from).ExportCheckpoint(ctx, name, w)) }()
		if _, err := n.ImportCheckpoint(ctx, name, n.name, r); err != nil {
			return api.Pod{}, err
		}
	}
	if err := n.permits.Restore(ctx, n.name, p, name); err != nil {
		return api.Pod{}, err
	}
	return n.API.RestoreCheckpoint(ctx, name, node)
}

// restoreSource returns the pod that a checkpoint is of, and a node whose word for that counts: a server or the pod's owner. Any
// other node could claim a checkpoint of a pod in order to be given that pod.
func restoreSource(v state.View, copies []api.Checkpoint, target string, trusts func(string) bool) (_ state.Pod, from string, _ error) {
	first := copies[0]
	what := "restoring checkpoint " + first.Name + " on the plain node " + target
	if slices.ContainsFunc(copies, func(c api.Checkpoint) bool { return c.Pod != first.Pod }) {
		return state.Pod{}, "", api.Errorf(api.FailedPrecondition, what, "checkpoints of several pods have that name").WithCure("see drover checkpoint ls")
	}
	p, ok := v.Pod(first.Pod)
	if !ok {
		return p, "", api.Errorf(api.FailedPrecondition, what, "its pod was removed, and in a strict mesh only servers recreate pods").
			WithCure("restore it on a server with --to, and move the pod from there")
	}
	for _, c := range copies {
		if c.Node == p.Node || trusts(c.Node) {
			return p, c.Node, nil
		}
	}
	return p, "", api.Errorf(api.FailedPrecondition, what, "only plain nodes that do not run pod %s have it", p.Name).
		WithCure("if you trust " + first.Node + ", move the pod there first, or export the checkpoint and import it on a server")
}
