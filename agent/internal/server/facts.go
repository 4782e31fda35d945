package server

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/mesh/authz"
	"github.com/drover-mesh/drover/agent/internal/workloads/podapi"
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
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	nodes := append(s.Members.Alive(), s.Node.Name)
	found := make([][]api.Checkpoint, len(nodes))
	var asking sync.WaitGroup
	for i, node := range nodes {
		asking.Go(func() {
			all, _ := s.at(node).ListCheckpoints(ctx, true)
			for _, c := range all {
				if c.Name == name {
					c.Node = node // a node speaks only for itself
					found[i] = append(found[i], c)
				}
			}
		})
	}
	asking.Wait()
	if copies := slices.Concat(found...); len(copies) > 0 {
		return copies, nil
	}
	return nil, api.Errorf(api.NotFound, "looking for checkpoint "+name, "no node that answers has it").WithCure("drover checkpoint ls shows them")
}
