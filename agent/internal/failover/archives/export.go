package archives

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/internal/inodes"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/volumes"
)

// ExportVolume implements [api.Archives]. A volume that pods can write is first copied on its node, so that their pause does not
// depend on the caller.
func (s *Service) ExportVolume(ctx context.Context, name string, archive io.Writer) (api.VolumeExport, error) {
	x := &export{Service: s, what: "exporting volume " + name, volume: name}
	switch v, ok := s.Owner.State.View().Volume(name); {
	case !ok:
		return api.VolumeExport{}, api.Errorf(api.NotFound, x.what, "the mesh has no such volume").WithCure("drover volume ls shows the volumes")
	case v.Node != s.Node.Name && api.PeerOf(ctx) == "":
		return api.NewPeerClient(s.Peers, s.Node.Name, v.Node).ExportVolume(ctx, name, archive)
	}
	x.result = api.VolumeExport{Name: name, Node: s.Node.Name, Taken: time.Now()}
	err := x.run(ctx, archive)
	return x.result, describe(x.what, err)
}

// An export is one request, on the volume's node.
type export struct {
	*Service
	what, volume string
	writers      []state.Pod // sorted by name
	dir          os.FileInfo // the volume's directory at the start
	result       api.VolumeExport
}

func (x *export) run(ctx context.Context, archive io.Writer) (err error) {
	x.writers = x.currentWriters()
	if err := x.check(); err != nil {
		return err
	}
	dir := x.Node.VolumeDir(x.volume)
	if err := inodes.Mount(dir); err != nil {
		return err
	}
	if x.dir, err = os.Stat(dir); err != nil {
		return api.Errorf(api.FailedPrecondition, x.what, "its files are missing on %s: %w", x.Node.Name, err).WithCure("wait until its first pod has started, or mount its disk")
	}
	if len(x.writers) == 0 {
		return x.guarded(ctx, func(ctx context.Context) error { return volumes.WriteTar(ctx, archive, dir, x.check) })
	}
	return x.withDraft(func(draft string) error {
		if err := x.guarded(ctx, func(ctx context.Context) error { return x.snapshot(ctx, dir, draft) }); err != nil {
			return err
		}
		return volumes.WriteTar(ctx, archive, draft, ctx.Err)
	})
}

func (x *export) currentWriters() []state.Pod {
	return x.Files.Sharing.Writers(state.Pod{Node: x.Node.Name, Needs: state.Needs{Volumes: []string{x.volume}}})
}

// guarded calls do, and cancels it when check fails. So an export gives way to moves, failovers and new pods.
func (x *export) guarded(ctx context.Context, do func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	var watching sync.WaitGroup
	defer watching.Wait()
	defer cancel(nil)
	changes := x.Proposer.Watch(ctx)
	watching.Go(func() {
		for ctx.Err() == nil {
			if err := x.check(); err != nil {
				cancel(err)
			}
			select {
			case <-changes:
			case <-ctx.Done():
			}
		}
	})
	if err := do(ctx); err != nil {
		return cmp.Or(x.check(), context.Cause(ctx), err)
	}
	return nil
}

// check fails if anything but the known writers may change the volume.
func (x *export) check() error {
	v := x.Owner.State.View()
	if volume, _ := v.Volume(x.volume); volume.Node != x.Node.Name {
		return x.busy("it has been moved or removed")
	}
	if slices.ContainsFunc(v.CopiesAt(x.Node.Name), func(c state.Copy) bool { return c.Becomes == x.volume }) {
		return x.busy("its files are not in place yet")
	}
	for _, p := range v.VolumeUsers(x.volume) {
		if p.Migration != "" {
			return x.busy("pod %s is moving", p.Name)
		}
		if restoring, _ := x.Owner.AwaitsStart(p); restoring && p.Node == x.Node.Name {
			return x.busy("pod %s is being restored", p.Name)
		}
	}
	if !slices.EqualFunc(x.writers, x.currentWriters(), func(a, b state.Pod) bool { return a.UID == b.UID && a.Epoch == b.Epoch }) {
		return x.busy("a pod that can write it has started or ended")
	}
	if now, err := os.Stat(x.Node.VolumeDir(x.volume)); x.dir != nil && (err != nil || !os.SameFile(now, x.dir)) {
		return x.busy("its files have been replaced")
	}
	return nil
}

func (x *export) busy(why string, args ...any) error {
	return api.Errorf(api.FailedPrecondition, x.what, "%s", fmt.Sprintf(why, args...)).WithCure("try again in a moment; see drover pod ls")
}
