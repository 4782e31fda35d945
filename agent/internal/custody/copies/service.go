package copies

import (
	"context"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/state"
)

// recoverWait is how long a user waits for the files to reach their volume. On one disk that is a rename.
const recoverWait = 30 * time.Second

// Service is the API's Copies service.
type Service struct {
	Reader   *cluster.Reader
	Proposer *cluster.Proposer
}

// ListCopies returns the copies that are kept.
func (s Service) ListCopies(ctx context.Context, _ *droverv1.ListCopiesRequest) (*droverv1.ListCopiesResponse, error) {
	v, err := s.Reader.View(ctx, "listing copies")
	out := &droverv1.ListCopiesResponse{}
	for _, c := range v.Copies() {
		if c.Kept() {
			out.Copies = append(out.Copies, &droverv1.SavedCopy{
				Name: c.Name, Kind: string(c.Kind), Node: c.Node, Volume: c.Volume, Pod: c.Pod, Time: timestamppb.New(c.At), Bytes: c.Bytes, Pending: c.Pending,
			})
		}
	}
	return out, err
}

// RecoverCopy makes a volume of a copy, and returns when a pod can use it.
func (s Service) RecoverCopy(ctx context.Context, req *droverv1.RecoverCopyRequest) (*droverv1.RecoverCopyResponse, error) {
	what := "recovering copy " + req.GetName()
	c, err := s.change(ctx, what, req.GetName(), state.UseCopy{Name: req.GetName(), Volume: req.GetVolume()})
	if err != nil {
		return nil, err
	}
	return &droverv1.RecoverCopyResponse{Node: c.Node}, AwaitInstalled(ctx, s.Proposer, what, c.Name, c.Node)
}

// AwaitInstalled returns when a node has moved the files of a copy to their volume.
func AwaitInstalled(ctx context.Context, mesh *cluster.Proposer, what, name, node string) error {
	ctx, cancel := context.WithTimeout(ctx, recoverWait)
	defer cancel()
	for changes := mesh.Watch(ctx); ; {
		select {
		case <-ctx.Done():
			return api.Errorf(api.Unavailable, what, "%s has not moved the files yet", node).
				WithCure("it continues by itself, and pods wait for the volume; see drover node ls and drover events")
		case <-changes:
		}
		if _, open := mesh.View().Copy(name); !open {
			return nil
		}
	}
}

// RemoveCopy has a copy deleted as soon as its node is up.
func (s Service) RemoveCopy(ctx context.Context, req *droverv1.RemoveCopyRequest) (*droverv1.RemoveCopyResponse, error) {
	_, err := s.change(ctx, "removing copy "+req.GetName(), req.GetName(), state.DeleteCopy{Name: req.GetName()})
	return &droverv1.RemoveCopyResponse{}, err
}

func (s Service) change(ctx context.Context, what, name string, command state.Command) (state.Copy, error) {
	if err := s.Proposer.Sync(ctx, what); err != nil {
		return state.Copy{}, err
	}
	c, ok := s.Proposer.View().Copy(name)
	if !ok || c.Deleting {
		return c, api.Errorf(api.NotFound, what, "the mesh has no such copy").WithCure("drover volume ls shows the copies")
	}
	return c, s.Proposer.Change(ctx, what, command)
}
