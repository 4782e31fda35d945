package server

import (
	"context"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/mesh/authz"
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

// Delegate implements [api.Delegator].
func (s *Server) Delegate(node string, client api.API) api.API {
	client = forwarded{client, s.Proposer.CatchUp}
	if s.Trust.Trusts(node) {
		return client
	}
	return plainNode{API: client, name: node, server: s, permits: authz.Permits{Proposer: s.Proposer}}
}

func (n plainNode) RunPod(ctx context.Context, manifest []byte, node string) (api.Pod, error) {
	proposed, err := pod.ParseManifestAt(manifest, n.server.Proposer.View().FeatureLevel())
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
