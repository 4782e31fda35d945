package filesync

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/mesh/frame"
	"github.com/drover-mesh/drover/internal/inodes"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/transport/wire"
	"github.com/drover-mesh/drover/volumes"
)

// Destination says where a pod's files are written.
type Destination struct {
	Dirs      map[string]string // paths, by directory name
	LogFile   func(container string) string
	ApplyTree func(ctx context.Context, r io.Reader, dir string) error // applies a snapshot, as volumes.Apply does
	// Number is called before a snapshot with inode numbers is applied; see [Number].
	Number func(ctx context.Context, dir string, l inodes.Layout) error

	paused func() // called when the generation turns out to be a move's last; may be nil
}

// Apply applies a generation to the pod's files on this node.
func (s *Syncer) Apply(ctx context.Context, p state.Pod, r io.Reader) error {
	to, err := s.destination(p)
	if err != nil {
		return err
	}
	if err := to.Apply(ctx, p, r); err != nil {
		return err
	}
	return syncImages(to.Dirs)
}

// ApplyWithinLimit is [Syncer.Apply], but fails when the node exceeds its disk limit. Use it for a pod that can keep running
// elsewhere. It returns the approximate number of bytes written.
func (s *Syncer) ApplyWithinLimit(ctx context.Context, p state.Pod, r io.Reader) (written int64, err error) {
	if err := s.Quota.CheckDrill("the pod's files"); err != nil {
		return 0, err
	}
	to, err := s.destination(p)
	if err != nil {
		return 0, err
	}
	return s.applyMetered(ctx, p, to, r)
}

func (s *Syncer) applyMetered(ctx context.Context, p state.Pod, to Destination, r io.Reader) (written int64, err error) {
	in := new(meteredReader)
	checkSpace := func() error { return checkImages(to.Dirs) }
	to.paused = func() { checkSpace = func() error { return checkImagesUnsynced(to.Dirs, in.total) } }
	in.check = func() error { return cmp.Or(checkSpace(), s.Quota.Admit(ctx, 0, "the pod's files")) }
	to.ApplyTree = func(ctx context.Context, r io.Reader, dir string) error {
		return volumes.ApplyCounted(ctx, r, dir, in.count)
	}
	err = decompress(r, func(z io.Reader) error {
		in.r = z
		err := to.sections(ctx, p, in)
		return cmp.Or(in.err, err)
	})
	if err == nil && anyImageShortOfSpace(to.Dirs) { // the next sync may come only after the pod has resumed
		err = checkSpace()
	}
	return in.total, err
}

// destination returns the locations of a pod's files on this node.
func (s *Syncer) destination(p state.Pod) (Destination, error) {
	dirs, err := s.Driver.MakeDirs(p)
	logFile := func(container string) string { return s.Driver.LogFile(p.UID, container) }
	return Destination{Dirs: Paths(dirs), LogFile: logFile, ApplyTree: volumes.Apply, Number: Number}, err
}

// Paths maps the names of directories to their paths.
func Paths(dirs []driver.Dir) map[string]string {
	paths := map[string]string{}
	for _, t := range dirs {
		paths[t.Name] = t.Path
	}
	return paths
}

// Apply reads a generation and writes it to the destination.
func (d Destination) Apply(ctx context.Context, p state.Pod, r io.Reader) error {
	return decompress(r, func(z io.Reader) error { return d.sections(ctx, p, z) })
}

func (d Destination) sections(ctx context.Context, p state.Pod, r io.Reader) error {
	for {
		t, payload, err := wire.ReadFrame(r, frame.MaxData)
		if err != nil || t == frame.End {
			return err
		}
		var s section
		if err := (wire.Message{Type: t, Body: payload}).Decode(&s); err != nil {
			return err
		}
		if s.Paused && d.paused != nil {
			d.paused()
		}
		switch {
		case t == frame.Tree && d.Dirs[s.Name] != "":
			if s.Inodes != nil {
				err = d.Number(ctx, d.Dirs[s.Name], *s.Inodes)
			}
			if err == nil {
				err = d.ApplyTree(ctx, r, d.Dirs[s.Name])
			}
		case t == frame.Log && hasContainer(p, s.Name):
			err = WriteLog(d.LogFile(s.Name), s.Offset, frame.NewBody(r, nil))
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

// WriteLog writes r to a log at offset, and replaces whatever was there from that offset on.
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
		return fmt.Errorf("a log of %d bytes cannot be continued at offset %d", info.Size(), offset)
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
