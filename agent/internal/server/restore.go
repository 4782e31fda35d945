package server

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/agent/internal/mesh/authz"
	"github.com/drover-mesh/drover/state"
)

// prepareRestore runs on the server at which a restore enters a strict mesh. It fixes the target, and gives it the checkpoint and
// a permit. The handlers would take the checkpoint from any node that claims its name.
func (s *Server) prepareRestore(ctx context.Context, req *droverv1.RestoreCheckpointRequest) error {
	if !s.Trust.Strict() || api.PeerOf(ctx) != "" {
		return nil
	}
	name := req.GetName()
	v, err := s.Reader.ViewWithNode(ctx, "restoring checkpoint "+name, cmp.Or(req.GetNode(), s.Node.Name))
	if err != nil {
		return err
	}
	copies, err := s.checkpoints(ctx, name)
	if err != nil {
		return err
	}
	source, err := restoreSource(v, copies, req.GetNode(), s.Trust.Trusts)
	if err != nil {
		return err
	}
	req.Node = cmp.Or(req.GetNode(), source.Node)
	if !slices.ContainsFunc(copies, func(c api.Checkpoint) bool { return c.Node == req.GetNode() }) {
		if err := s.copyCheckpoint(ctx, source, req.GetNode()); err != nil {
			return err
		}
	}
	p, _ := v.Pod(source.Pod) // a removed pod goes to a server, which needs no permit
	return authz.Permits{Proposer: s.Proposer}.Restore(ctx, req.GetNode(), p, name)
}

func (s *Server) copyCheckpoint(ctx context.Context, c api.Checkpoint, to string) error {
	r, w := io.Pipe()
	defer r.Close() // unblocks the writer
	go func() { w.CloseWithError(s.at(c.Node).ExportCheckpoint(ctx, c.Name, w)) }()
	copied, err := s.at(to).ImportCheckpoint(ctx, c.Name, to, r)
	if err != nil || copied.Pod == c.Pod {
		return err
	}
	wrong := api.Errorf(api.FailedPrecondition, "copying checkpoint "+c.Name, "%s has sent an archive that is not of pod %s", c.Node, c.Pod)
	return errors.Join(wrong, s.at(to).RemoveCheckpoint(context.WithoutCancel(ctx), c.Name))
}

// restoreSource returns the copy of a checkpoint that a server or else the pod's owner has. Any other node could claim one in order
// to be given the pod. target is "" for the node of that copy.
func restoreSource(v state.View, copies []api.Checkpoint, target string, trusts func(string) bool) (api.Checkpoint, error) {
	first := copies[0]
	refuse := func(why, cure string) (api.Checkpoint, error) {
		return api.Checkpoint{}, api.Errorf(api.FailedPrecondition, "restoring checkpoint "+first.Name, "%s", why).WithCure(cure)
	}
	p, exists := v.Pod(first.Pod)
	atServer := slices.IndexFunc(copies, func(c api.Checkpoint) bool { return trusts(c.Node) })
	atOwner := slices.IndexFunc(copies, func(c api.Checkpoint) bool { return c.Node == p.Node })
	switch {
	case slices.ContainsFunc(copies, func(c api.Checkpoint) bool { return c.Pod != first.Pod }):
		return refuse("checkpoints of several pods have that name", "see drover checkpoint ls")
	case !exists && target != "" && !trusts(target):
		return refuse("its pod was removed, and in a strict mesh only servers recreate pods", "restore it on a server, and move the pod from there")
	case atServer >= 0:
		return copies[atServer], nil
	case atOwner >= 0:
		return copies[atOwner], nil
	}
	return refuse("the mesh is strict, and only plain nodes that do not run its pod have it",
		"if you trust "+first.Node+", move the pod there first, or export the checkpoint and import it on a server")
}
