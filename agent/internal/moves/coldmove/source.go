package coldmove

import (
	"context"
	"fmt"
	"io"
	"os"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/mesh/frame"
	"github.com/drover-mesh/drover/agent/internal/mesh/peer"
	"github.com/drover-mesh/drover/agent/internal/node/events"
	"github.com/drover-mesh/drover/agent/internal/sys/disk"
	"github.com/drover-mesh/drover/internal/inodes"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/transport/wire"
)

// maxSize limits a size that another node reports, so that sums can't overflow.
const maxSize = 1 << 50

func clampSize(bytes int64) int64 { return min(max(bytes, 0), maxSize) }

// header precedes the files, which are one generation of package filesync.
type header struct {
	History driver.History   `json:"history"`
	Sizes   map[string]int64 `json:"sizes"` // bytes, by directory name
	Logs    int64            `json:"logs"`  // bytes
}

// contents is what a source has to send. The pod is zero for a volume.
type contents struct {
	header
	idle bool
	pod  state.Pod
	dirs []driver.Dir
}

// InspectCold describes a pod or a volume of this node.
func (m *Mover) InspectCold(ctx context.Context, req *droverv1.InspectColdRequest) (*droverv1.InspectColdResponse, error) {
	if err := m.Proposer.Sync(ctx, "reading the mesh's state"); err != nil {
		return nil, err
	}
	c, err := m.measure(state.ColdMove{UID: req.GetUid(), Volumes: []string{req.GetVolume()}})
	if err != nil {
		return nil, err
	}
	resp := &droverv1.InspectColdResponse{Idle: c.idle, Bytes: c.Logs}
	for _, bytes := range c.Sizes {
		resp.Bytes += bytes
	}
	return resp, nil
}

// SendCold sends the files of a move from this node, and commits it.
func (m *Mover) SendCold(ctx context.Context, req *droverv1.SendColdRequest) (*droverv1.SendColdResponse, error) {
	isSource := func(g state.ColdMove) bool { return g.Source == m.Node.Name }
	return &droverv1.SendColdResponse{}, m.transfer(ctx, req.GetId(), isSource, m.send)
}

func (m *Mover) send(ctx context.Context, g state.ColdMove) error {
	what := "moving " + g.String()
	c, err := m.measure(g)
	if err != nil {
		return err
	}
	if !c.idle {
		return inUse()
	}
	if err := m.Files.Sharing.CheckLeftBehind(c.pod); err != nil {
		return api.Errorf(api.FailedPrecondition, "", "%w", err).WithCure("try again when it has stopped")
	}
	target := peer.Client{Node: g.Target, Transport: m.Transport, Link: peer.NewLink(g.Target, 0, m.Log)}
	err = target.Upload(ctx, frame.Cold, peer.Request{Move: g.ID}, func(w io.Writer) error {
		if err := wire.WriteMessage(w, frame.Cold, c.header); err != nil {
			return err
		}
		return m.Files.PackIdle(ctx, w, c.pod, c.dirs)
	})
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if err != nil {
		return targetError(what, g.Target, err)
	}
	if err := m.Proposer.Commit(context.WithoutCancel(ctx), what, state.EndColdMove{ID: g.ID, Commit: true}); err != nil {
		return err
	}
	m.Events.Emit(events.Event{
		Type: events.Normal, Reason: "FilesMoved", Pod: g.Pod, Message: fmt.Sprintf("moved the files of %s from %s to %s", g, g.Source, g.Target),
	})
	return nil
}

// measure finds what a move from this node would send.
func (m *Mover) measure(g state.ColdMove) (contents, error) {
	c, err := m.find(g)
	if err != nil || !c.idle {
		return c, err
	}
	c.Sizes = map[string]int64{}
	for _, dir := range c.dirs {
		if err := inodes.Mount(dir.Path); err != nil {
			return c, err
		}
		if _, err := os.Stat(dir.Path); err != nil { // an empty copy would hide the loss
			return c, api.Errorf(api.FailedPrecondition, "", "its files are missing on %s: %w", m.Node.Name, err).
				WithCure("mount their disk, or remove the pod or volume")
		}
		if c.Sizes[dir.Name], _, err = disk.Usage(dir.Path); err != nil {
			return c, err
		}
	}
	for _, container := range c.pod.Containers {
		if info, err := os.Stat(m.Driver.LogFile(g.UID, container.Name)); err == nil {
			c.Logs += info.Size()
		}
	}
	return c, nil
}

func (m *Mover) find(g state.ColdMove) (c contents, err error) {
	if g.UID == "" {
		if v, _ := m.view().Volume(g.Volumes[0]); v.Node == m.Node.Name {
			return contents{idle: v.Pod == "", dirs: []driver.Dir{m.volumeDir(v.Name)}}, nil
		}
	}
	if c.pod, _ = m.view().PodByUID(g.UID); c.pod.Node != m.Node.Name {
		return c, api.Errorf(api.NotFound, "", "it is no longer on %s", m.Node.Name)
	}
	if c.History, c.idle, err = m.Idle(c.pod); err != nil || !c.idle {
		return c, err
	}
	if c.dirs, err = m.Driver.Dirs(c.pod); err != nil {
		return c, err
	}
	tmpfs, err := m.tmpfsToSend(c.pod)
	c.dirs = append(c.dirs, tmpfs...)
	return c, err
}

func (m *Mover) volumeDir(name string) driver.Dir {
	return driver.Dir{Name: driver.VolumePrefix + name, Path: m.Node.VolumeDir(name), Claim: name}
}
