package control

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/storage"
	"github.com/drover-mesh/drover/agent/internal/sys/disk"
	"github.com/drover-mesh/drover/internal/inodes"
	"github.com/drover-mesh/drover/state"
)

// Volumes serves the API for volumes and disk usage.
type Volumes struct {
	Node     *node.Node
	Cache    *storage.Cache
	Proposer *cluster.Proposer
	Quota    *storage.Quota
	Reader   *cluster.Reader
}

// ListVolumes implements [api.Volumes].
func (h *Volumes) ListVolumes(ctx context.Context) ([]api.Volume, error) {
	v, err := h.Reader.View(ctx, "listing volumes")
	if err != nil {
		return nil, err
	}
	names := map[string]string{}
	for _, p := range v.Pods() {
		names[p.UID] = p.Name
	}
	out := []api.Volume{}
	for _, x := range v.Volumes() {
		var others []string
		for _, p := range v.VolumeUsers(x.Name) {
			if p.UID != x.Pod && !v.Finished(p) {
				others = append(others, p.Name)
			}
		}
		out = append(out, api.Volume{Name: x.Name, Node: x.Node, Pod: names[x.Pod], SharedWith: strings.Join(others, ",")})
	}
	return out, nil
}

// LookAtVolume implements [api.Backend].
func (h *Volumes) LookAtVolume(_ context.Context, name string) (c api.VolumeCopy, err error) {
	dir := h.Node.VolumeDir(name)
	if err := inodes.Mount(dir); err != nil {
		return c, err
	}
	if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) {
		if dir, c.KeptSince, err = h.Cache.Volume(name); err != nil || dir == "" {
			return c, err
		}
	}
	c.Bytes, c.Files, err = disk.Usage(dir)
	return c, err
}

// ListKept implements [api.Volumes].
func (h *Volumes) ListKept(_ context.Context, _ bool) ([]api.KeptPod, error) {
	cached, err := h.Cache.List()
	out := []api.KeptPod{}
	for _, p := range cached {
		bytes, err := h.Cache.Size(p)
		if err != nil {
			return nil, err
		}
		out = append(out, api.KeptPod{Pod: p.Name, Node: h.Node.Name, Bytes: bytes, Since: p.At})
	}
	return out, err
}

// DiskUsage implements [api.Volumes].
func (h *Volumes) DiskUsage(ctx context.Context, _ string) (api.DiskUsage, error) {
	u, err := h.Quota.Usage(ctx)
	if err != nil {
		return u, fmt.Errorf("measuring the disk usage of %s: %w", h.Node.StateDir, err)
	}
	u.Node, u.Limit = h.Node.Name, h.Quota.Limit
	u.Free, err = disk.Free(h.Node.StateDir)
	return u, err
}

// RemoveVolume implements [api.Volumes].
func (h *Volumes) RemoveVolume(ctx context.Context, name string) error {
	what := "removing volume " + name
	if err := h.Proposer.Commit(ctx, what, state.DeleteVolume{Name: name, Node: h.Node.Name}); err != nil {
		return err
	}
	return disk.RemoveVolume(h.Node.VolumeDir(name))
}
