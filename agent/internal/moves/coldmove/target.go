package coldmove

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/mesh/frame"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/sys/disk"
	"github.com/drover-mesh/drover/durable"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/transport/wire"
	"github.com/drover-mesh/drover/volumes"
)

// Receive stores the files of a move to this node. It returns nil once they would survive a power loss.
func (m *Mover) Receive(ctx context.Context, from, id string, r io.ReadCloser) error {
	isTarget := func(g state.ColdMove) bool { return g.Source == from && g.Target == m.Node.Name }
	return m.transfer(ctx, id, isTarget, func(ctx context.Context, g state.ColdMove) error {
		defer context.AfterFunc(ctx, func() { _ = r.Close() })()
		return m.receive(ctx, g, r)
	})
}

func (m *Mover) receive(ctx context.Context, g state.ColdMove, r io.Reader) error {
	var h header
	message, err := wire.ReadMessage(r, frame.MaxMessage)
	if err == nil {
		err = message.Decode(&h)
	}
	if err != nil {
		return fmt.Errorf("reading the description of %s: %w", g, err)
	}
	if err := m.removeCopy(ctx, g); err != nil { // a crash or a failover may have left files of the same names
		return err
	}
	p, dirs, err := m.prepare(ctx, g)
	if err != nil {
		return err
	}
	if err := m.checkSpace(ctx, g, h, dirs); err != nil {
		return err
	}
	tmpfs, err := m.tmpfsToReceive(p, h)
	if err != nil {
		return err
	}
	if err := m.Files.ApplyIdle(ctx, r, p, append(dirs, tmpfs...)); err != nil || g.UID == "" {
		return err
	}
	p.Epoch = g.Epoch + 1
	if err := m.Driver.Install(ctx, p, h.History); err != nil {
		return err
	}
	return volumes.SyncFS(m.Node.StatePath(node.RuntimeDir))
}

// prepare fetches the pod's image layers and creates the empty directories.
func (m *Mover) prepare(ctx context.Context, g state.ColdMove) (p state.Pod, dirs []driver.Dir, err error) {
	if g.UID == "" {
		dir := m.volumeDir(g.Volumes[0])
		return p, []driver.Dir{dir}, durable.MkdirAll(dir.Path, 0o700)
	}
	p, ok := m.view().PodByUID(g.UID)
	if !ok {
		return p, nil, errors.New("the pod was removed")
	}
	if refusals, err := m.Driver.Check(p); err != nil {
		return p, nil, err
	} else if len(refusals) > 0 {
		return p, nil, fmt.Errorf("%s; %s", refusals[0].Reason, refusals[0].Fix)
	}
	if err := m.Images.EnsureLayers(ctx, p); err != nil {
		return p, nil, err
	}
	dirs, err = m.Driver.MakeDirs(p)
	return p, dirs, err
}

// checkSpace refuses files that would fill a disk, or exceed the node's disk limit. A volume may have a disk of its own.
func (m *Mover) checkSpace(ctx context.Context, g state.ColdMove, h header, dirs []driver.Dir) error {
	home, err := disk.Of(m.Node.StateDir)
	if err != nil {
		return err
	}
	need := map[uint64]int64{home.Device: clampSize(h.Logs)}
	for _, dir := range dirs {
		on, err := disk.Of(dir.Path)
		if err != nil {
			return err
		}
		free, err := disk.Free(on.Dir)
		if err != nil {
			return err
		}
		if need[on.Device] += clampSize(h.Sizes[dir.Name]); need[on.Device] > free-disk.Reserve {
			return fmt.Errorf("%s needs %d MiB, but the disk has %d MiB free, of which %d MiB must stay free", g, need[on.Device]>>20, free>>20, disk.Reserve>>20)
		}
	}
	what := "the files of " + g.String()
	return cmp.Or(m.Quota.CheckDrill(what), m.Quota.Admit(ctx, need[home.Device], what))
}
