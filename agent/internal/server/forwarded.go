package server

import (
	"context"
	"time"

	"github.com/drover-mesh/drover/agent/api"
)

// forwarded returns from a request that another node commits only when this node's view has the change. The answer can overtake
// the commit, and the user's next request would then not find a new pod, or list a removed one.
type forwarded struct {
	api.API
	catchUp func(context.Context)
}

func (f forwarded) settle(ctx context.Context, err error) error {
	if err == nil {
		f.catchUp(ctx)
	}
	return err
}

func (f forwarded) RunPod(ctx context.Context, manifest []byte, node string) (api.Pod, error) {
	p, err := f.API.RunPod(ctx, manifest, node)
	return p, f.settle(ctx, err)
}

func (f forwarded) StopPod(ctx context.Context, name string, grace time.Duration) error {
	return f.settle(ctx, f.API.StopPod(ctx, name, grace))
}

func (f forwarded) StartPod(ctx context.Context, name string) error {
	return f.settle(ctx, f.API.StartPod(ctx, name))
}

func (f forwarded) ReplicatePod(ctx context.Context, name string, s *api.Standby) (api.Pod, error) {
	p, err := f.API.ReplicatePod(ctx, name, s)
	return p, f.settle(ctx, err)
}

func (f forwarded) RemovePod(ctx context.Context, name string) error {
	return f.settle(ctx, f.API.RemovePod(ctx, name))
}

func (f forwarded) RemoveVolume(ctx context.Context, name string) error {
	return f.settle(ctx, f.API.RemoveVolume(ctx, name))
}

func (f forwarded) RestoreCheckpoint(ctx context.Context, name, node string) (api.Pod, error) {
	p, err := f.API.RestoreCheckpoint(ctx, name, node)
	return p, f.settle(ctx, err)
}

func (f forwarded) Migrate(ctx context.Context, pod, to string, o api.MoveOptions, progress api.Progress) (api.Report, error) {
	r, err := f.API.Migrate(ctx, pod, to, o, progress)
	return r, f.settle(ctx, err)
}

func (f forwarded) FollowMigration(ctx context.Context, name string, progress api.Progress) (api.Report, error) {
	r, err := f.API.FollowMigration(ctx, name, progress)
	return r, f.settle(ctx, err)
}

func (f forwarded) CancelMigration(ctx context.Context, name string) (api.Migration, error) {
	m, err := f.API.CancelMigration(ctx, name)
	return m, f.settle(ctx, err)
}

func (f forwarded) DrainNode(ctx context.Context, node string, o api.DrainOptions, progress api.DrainProgress) (api.DrainReport, error) {
	r, err := f.API.DrainNode(ctx, node, o, progress)
	return r, f.settle(ctx, err)
}

func (f forwarded) UndrainNode(ctx context.Context, node string, o api.DrainOptions, progress api.DrainProgress) (api.DrainReport, error) {
	r, err := f.API.UndrainNode(ctx, node, o, progress)
	return r, f.settle(ctx, err)
}
