// Package copies keeps the files that no pod uses but that must not be lost: those that a failover leaves on the old node, and the
// standby of a volume whose pod is being replaced. See [state.Copy].
package copies

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/sys/disk"
	"github.com/drover-mesh/drover/durable"
	"github.com/drover-mesh/drover/internal/inodes"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/volumes"
)

// Store holds this node's copies. A copy's directory gets its name only when it is complete, and the old place is free.
//
//	copies/NAME/data       the files; for a pod's own, under root/CONTAINER and volume/NAME
//	copies/NAME/data.ext4  instead of that, a volume's image
type Store struct {
	Node *node.Node
	// OwnDirs returns the writable layers and emptyDirs of a pod that may have no record any more.
	OwnDirs func(uid string, containers []string) ([]driver.Dir, error)
}

const (
	dataDir     = "data"
	imageFile   = "data.ext4"
	draftSuffix = "_" // no name ends with it
)

func (s *Store) dir(c state.Copy) string { return s.Node.StatePath(node.CopiesDir, c.Name) }

// Left returns the copies of what failovers have left on this node, and that are still in their old place.
func (s *Store) Left(v state.View) []state.Copy {
	return slices.DeleteFunc(v.CopiesAt(s.Node.Name), func(c state.Copy) bool { return !c.Pending || c.Kind == state.CopyStandby || exists(s.dir(c)) })
}

// SetAside saves the files that a pod has left here, before the pod is removed. They must not be in use. It is idempotent.
func (s *Store) SetAside(ctx context.Context, v state.View, uid string) error {
	for _, c := range s.Left(v) {
		if c.UID != uid {
			continue
		}
		take := s.takeVolume
		if c.Kind == state.CopyFiles {
			take = s.takeOwnDirs
		}
		if err := s.create(c, func(draft string) error { return take(ctx, c, draft) }); err != nil {
			return fmt.Errorf("keeping the files that pod %s has left: %w", c.Pod, err)
		}
	}
	return nil
}

// create makes a copy, unless it exists. After a crash, fill continues with the same draft.
func (s *Store) create(c state.Copy, fill func(draft string) error) error {
	if exists(s.dir(c)) {
		return nil
	}
	draft := s.dir(c) + draftSuffix
	if err := durable.MkdirAll(draft, 0o700); err != nil {
		return err
	}
	if err := fill(draft); err != nil {
		return err
	}
	return durable.Rename(draft, s.dir(c))
}

func (s *Store) takeVolume(ctx context.Context, c state.Copy, draft string) error {
	from, image := s.Node.VolumeDir(c.Volume), filepath.Join(draft, imageFile)
	err := inodes.Extract(from, image)
	if exists(image) {
		err = durable.SyncDir(draft)
	} else if errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.EXDEV) {
		err = takeDir(ctx, from, filepath.Join(draft, dataDir))
	}
	if err != nil {
		return err
	}
	return disk.RemoveVolume(from)
}

func (s *Store) takeOwnDirs(ctx context.Context, c state.Copy, draft string) error {
	dirs, err := s.OwnDirs(c.UID, c.Containers)
	for _, d := range dirs {
		err = errors.Join(err, takeDir(ctx, d.Path, filepath.Join(draft, dataDir, d.Name)))
	}
	return err
}

// takeDir moves a directory, or copies one that is on another disk. It does nothing if from is missing or to exists.
func takeDir(ctx context.Context, from, to string) error {
	if exists(to) || !exists(from) {
		return nil
	}
	if err := errors.Join(inodes.Mount(from), durable.MkdirAll(filepath.Dir(to), 0o700)); err != nil {
		return err
	}
	if err := durable.Rename(from, to); !errors.Is(err, unix.EXDEV) && !errors.Is(err, unix.EBUSY) {
		return err
	}
	draft := to + draftSuffix
	if err := os.MkdirAll(draft, 0o700); err != nil {
		return err
	}
	if err := errors.Join(volumes.Copy(ctx, from, draft), volumes.SyncFS(draft)); err != nil {
		return err
	}
	return durable.Rename(draft, to)
}

// install moves a copy's files to their new volume. It leaves the copy's directory empty, so that a second call changes nothing.
func (s *Store) install(ctx context.Context, c state.Copy) error {
	to, data, image := s.Node.VolumeDir(c.Becomes), filepath.Join(s.dir(c), dataDir), filepath.Join(s.dir(c), imageFile)
	if !exists(s.dir(c)) {
		return errors.New("its files are missing")
	}
	if exists(data) || exists(image) {
		if err := errors.Join(disk.RemoveVolume(to), durable.MkdirAll(to, 0o700)); err != nil {
			return err
		}
	}
	if exists(image) {
		return inodes.Install(to, image)
	}
	if err := errors.Join(disk.ReplaceTree(ctx, to, data), durable.SyncDir(filepath.Dir(to))); err != nil {
		return err
	}
	if err := durable.Rename(data, data+draftSuffix); err != nil && !errors.Is(err, fs.ErrNotExist) { // it was copied to another disk
		return err
	}
	return os.RemoveAll(data + draftSuffix)
}

func (s *Store) remove(c state.Copy) error {
	return errors.Join(os.RemoveAll(s.dir(c)), os.RemoveAll(s.dir(c)+draftSuffix))
}

// generated matches what each start writes to a container's layer.
var generated = regexp.MustCompile(`^[^/]+/(dev/|etc/(hosts|hostname|resolv\.conf)$)`)

// empty reports whether a copy has only directories, generated files, and the empty files that runc makes as mount points.
func (s *Store) empty(c state.Copy) (bool, error) {
	empty, roots := true, filepath.Join(s.dir(c), dataDir, driver.RootPrefix)+"/"
	err := filepath.Walk(s.dir(c), func(path string, info fs.FileInfo, err error) error {
		name, inRoot := strings.CutPrefix(path, roots)
		if err != nil || info.IsDir() || c.Kind == state.CopyFiles && inRoot && (info.Size() == 0 || generated.MatchString(name)) {
			return err
		}
		empty = false
		return filepath.SkipAll
	})
	return empty, err
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return !errors.Is(err, fs.ErrNotExist)
}
