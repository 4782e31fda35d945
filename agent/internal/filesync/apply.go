package filesync

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/frame"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/transport/wire"
	"github.com/drover-mesh/drover/volumes"
)

// Destination is where a pod's files go to.
type Destination struct {
	Dirs      map[string]string // directories by the names of trees
	LogFile   func(container string) string
	ApplyTree func(ctx context.Context, r io.Reader, dir string) error // of package volumes
}

// Apply makes of a pod's files here what a generation says.
func (s *Syncer) Apply(ctx context.Context, p state.Pod, r io.Reader) error {
	to, err := s.destination(p)
	if err != nil {
		return err
	}
	return to.Apply(ctx, p, r)
}

// ApplyWithinLimit is applyFiles for a pod that runs elsewhere, and can stay there. It says about how many bytes were written.
func (s *Syncer) ApplyWithinLimit(ctx context.Context, p state.Pod, r io.Reader) (written int64, err error) {
	to, err := s.destination(p)
	if err != nil {
		return 0, err
	}
	in := &metered{room: func() error { return s.Quota.Admit(ctx, 0, "the pod's files") }}
	to.ApplyTree = func(ctx context.Context, r io.Reader, dir string) error {
		return volumes.ApplyCounted(ctx, r, dir, in.count)
	}
	err = uncompressed(r, func(z io.Reader) error {
		in.r = z
		err := to.sections(ctx, p, in)
		return cmp.Or(in.err, err)
	})
	return in.all, err
}

// destination is the places of a pod's files on this host.
func (s *Syncer) destination(p state.Pod) (Destination, error) {
	trees, err := s.Driver.MakeDirs(p)
	return Destination{Paths(trees), func(container string) string { return s.Driver.LogFile(p.UID, container) }, volumes.Apply}, err
}

func Paths(trees []driver.Dir) map[string]string {
	dirs := map[string]string{}
	for _, t := range trees {
		dirs[t.Name] = t.Path
	}
	return dirs
}

// Apply reads a generation.
func (l Destination) Apply(ctx context.Context, p state.Pod, r io.Reader) error {
	return uncompressed(r, func(z io.Reader) error { return l.sections(ctx, p, z) })
}

func (l Destination) sections(ctx context.Context, p state.Pod, r io.Reader) error {
	for {
		t, payload, err := wire.ReadFrame(r, frame.MaxData)
		if err != nil || t == frame.End {
			return err
		}
		var s section
		if err := (wire.Message{Type: t, Body: payload}).Decode(&s); err != nil {
			return err
		}
		switch {
		case t == frame.Tree && l.Dirs[s.Name] != "":
			err = l.ApplyTree(ctx, r, l.Dirs[s.Name])
		case t == frame.Log && hasContainer(p, s.Name):
			err = WriteLog(l.LogFile(s.Name), s.Offset, frame.NewBody(r, nil))
		default:
			err = fmt.Errorf("the pod has no files %q", s.Name)
		}
		if err != nil {
			return err
		}
	}
}

func hasContainer(p state.Pod, name string) bool {
	for _, c := range p.Containers {
		if c.Name == name {
			return true
		}
	}
	return false
}

// WriteLog puts what has come of a log behind what came before.
func WriteLog(path string, offset int64, r io.Reader) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY, 0o640)
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	if offset < 0 || offset > info.Size() {
		return fmt.Errorf("a log of %d bytes can't go on at %d", info.Size(), offset)
	}
	if err := f.Truncate(offset); err != nil {
		return err
	}
	if _, err := f.Seek(offset, io.SeekStart); err != nil {
		return err
	}
	_, err = io.Copy(f, r)
	return err
}
