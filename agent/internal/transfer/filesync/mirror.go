package filesync

import (
	"cmp"
	"context"
	"io"
	"log/slog"

	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/transfer/sharing"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/volumes"
)

// A Mirror copies a volume that pods are writing to another directory of this node, in rounds. A round during which all writers
// are frozen makes the copy exact.
type Mirror struct {
	packer *Packer
	volume driver.Dir
	dirs   []driver.Dir // all of the pod's
	to     string
}

// NewMirror starts watching a volume, given one of its writers. The caller closes the Mirror.
func (s *Syncer) NewMirror(writer state.Pod, from, to string) (m *Mirror, err error) {
	m = &Mirror{packer: s.NewPacker(sharing.WithBorrowed(writer)), volume: driver.Dir{Name: driver.VolumePrefix, Path: from}, to: to}
	if m.dirs, err = s.Driver.Dirs(m.packer.pod); err != nil {
		return nil, err
	}
	w, err := watchVolume(from, s.Log.With("dir", from), slog.LevelDebug)
	m.packer.watches = map[string]*volumeWatch{m.volume.Name: w}
	return m, err
}

// Flush precedes a round in which the writers run. It pauses the pod for a moment, so the caller must hold its lock.
func (m *Mirror) Flush(ctx context.Context) error { return m.packer.flush(ctx, m.dirs, nil) }

// Round copies what has changed. It calls space every few MiB, and stops if that fails.
func (m *Mirror) Round(ctx context.Context, space func() error) error {
	p, name := m.packer, m.volume.Name
	used, err := p.syncer.filesInUse(p.pod, p.Last[name].Files() >= manyFiles)
	if err != nil {
		return err
	}
	r, w := io.Pipe()
	applied := make(chan error, 1)
	go func() {
		in := &meteredReader{r: r, check: space}
		err := volumes.Apply(ctx, in, m.to)
		_ = r.CloseWithError(err) // never fails
		applied <- cmp.Or(in.err, err)
	}()
	p.Last[name], err = p.watches[name].pack(ctx, w, p.Last[name], volumes.Hints{Force: used.mappedIn(m.volume), Open: used.open, NoCopies: true})
	_ = w.CloseWithError(err) // never fails
	p.Last[name].Doubt(p.lastPause)
	return cmp.Or(<-applied, err)
}

// Close stops watching.
func (m *Mirror) Close() error { return m.packer.Close() }
