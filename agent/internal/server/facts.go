package server

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/mesh/authz"
	"github.com/drover-mesh/drover/agent/internal/workloads/podapi"
	"github.com/drover-mesh/drover/internal/task"
)

// listTimeout is how long a node may take to list its checkpoints.
const listTimeout = 3 * time.Second

func (s *Server) facts(ctx context.Context) authz.Facts {
	return authz.Facts{
		Manifest:    podapi.ManifestJSON,
		Checkpoints: func(name string) ([]api.Checkpoint, error) { return s.checkpoints(ctx, name) },
		DrillPod:    func() string { return cmp.Or(s.RunningDrill(), new(api.RunningDrill)).Pod },
	}
}

// at returns the API of a node.
func (s *Server) at(node string) api.API {
	if node == s.Node.Name {
		return s.Backend
	}
	return api.NewPeerClient(s.Peers, s.Node.Name, node)
}

// checkpoints returns the copies of a checkpoint on the nodes that answer. It fails if there is none.
func (s *Server) checkpoints(ctx context.Context, name string) ([]api.Checkpoint, error) {
	list := func(ctx context.Context, node string) ([]api.Checkpoint, error) {
		return s.at(node).ListCheckpoints(ctx, true)
	}
	var copies []api.Checkpoint
	asked := append(s.Members.Alive(), s.Node.Name)
	answers := task.AskAll(ctx, asked, task.Bounds{Timeout: listTimeout}, list)
	for _, a := range answers {
		for _, c := range a.Value {
			if c.Name == name {
				c.Node = a.Node // a node speaks only for itself
				copies = append(copies, c)
			}
		}
	}
	if len(copies) > 0 {
		return copies, nil
	}
	silent := answers.Silent()
	for _, n := range s.LastKnown.View().Nodes() {
		if !slices.Contains(asked, n.Name) {
			silent = append(silent, n.Name)
		}
	}
	return nil, api.Errorf(api.NotFound, "looking for checkpoint "+name, "no node that answers has it%s", task.NameSilent(silent)).WithCure("drover checkpoint ls shows them")
}
