package subpath

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/internal/bounded"
	"github.com/drover-mesh/drover/internal/runc"
)

// Restore mounts the subPaths of a pod that is being restored.
type Restore struct {
	sources []*source
	created []string // deleted files, which need a name until CRIU has mounted them
}

// Load reads the [Image], if the pod has one.
func Load(images string) (*Restore, error) {
	r := &Restore{}
	text, err := bounded.ReadFile(filepath.Join(images, Image), 2*maxContent)
	if err == nil {
		err = json.Unmarshal(text, &r.sources)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("reading %s: %w", Image, err)
	}
	return r, nil
}

// Bind mounts what a subPath showed at the dump.
func (r *Restore) Bind(m runc.SubPath) error {
	at := slices.IndexFunc(r.sources, func(s *source) bool { return s != nil && slices.Contains(s.Mounts, m.ID()) })
	if at < 0 {
		return m.Bind()
	}
	s := r.sources[at]
	if m.Name = string(s.Name); s.Deleted == nil {
		return m.Bind()
	}
	m.Name = fmt.Sprintf(".subpath.cr.%d.ghost", at) // named like CRIU's, which are removed after a failed restore
	if path := filepath.Join(m.Dir, m.Name); !slices.Contains(r.created, path) {
		r.created = append(r.created, path)
		if err := s.Deleted.create(path); err != nil {
			return fmt.Errorf("restoring its deleted file: %w", err)
		}
	}
	return m.Bind()
}

// Finish deletes the deleted files again. Call it before the pod resumes, and after a failure. r may be nil.
func (r *Restore) Finish() (err error) {
	if r == nil {
		return nil
	}
	for _, path := range r.created {
		err = errors.Join(err, os.RemoveAll(path))
	}
	return err
}

func (d *deleted) create(path string) error {
	err := os.RemoveAll(path)
	if err != nil {
		return err
	}
	switch kind := d.Mode & unix.S_IFMT; kind {
	case unix.S_IFREG:
		err = os.WriteFile(path, d.Content, 0o600)
	case unix.S_IFDIR:
		err = os.Mkdir(path, 0o700)
	case unix.S_IFIFO, unix.S_IFSOCK:
		err = unix.Mknod(path, kind, 0)
	default:
		err = fmt.Errorf("it has the mode %o", d.Mode)
	}
	if err != nil {
		return err
	}
	return errors.Join(os.Chown(path, int(d.UID), int(d.GID)), unix.Chmod(path, d.Mode&0o7777), os.Chtimes(path, time.Time{}, d.Modified))
}
