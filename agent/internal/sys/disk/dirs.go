// Package disk measures disk usage and free space, and replaces and removes directory trees.
package disk

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/internal/inodes"
	"github.com/drover-mesh/drover/volumes"
)

// EmptyDirs creates directories, or empties them if they exist.
func EmptyDirs(dirs ...string) error {
	for _, dir := range dirs {
		if err := os.RemoveAll(dir); err != nil {
			return err
		}
		if err := os.MkdirAll(dir, 0o700); err != nil {
			return err
		}
	}
	return nil
}

// ReplaceTree moves src to dst, replacing it. It does nothing if src doesn't exist. If dst is on another disk, as a
// volume may be, it gets a copy and src stays.
func ReplaceTree(ctx context.Context, dst, src string) error {
	if _, err := os.Lstat(src); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if !inodes.OnImage(dst) { // there the directory itself must keep its inode number
		if err := RemoveTree(dst); err != nil {
			return err
		}
		err := os.Rename(src, dst)
		if !errors.Is(err, unix.EXDEV) && !errors.Is(err, fs.ErrExist) { // dst still exists if it is a mount point
			return err
		}
	}
	if err := os.MkdirAll(dst, 0o700); err != nil {
		return err
	}
	if err := volumes.Copy(ctx, src, dst); err != nil {
		return err
	}
	return volumes.SyncFS(dst) // the copy must be as durable as the original
}

// RemoveTree removes a directory and its contents. A mount point is emptied and stays.
func RemoveTree(dir string) error {
	if err := os.RemoveAll(dir); !errors.Is(err, unix.EBUSY) {
		return err
	}
	return nil
}

// RemoveVolume removes the data directory of a volume, and the directory that holds it and its image.
func RemoveVolume(data string) error {
	if err := inodes.Unmount(data); err != nil {
		return err
	}
	return RemoveTree(filepath.Dir(data))
}

// ghostFile matches the temporary name that CRIU gives a deleted but open file during a restore (criu/files-reg.c).
var ghostFile = regexp.MustCompile(`\.cr\.[0-9a-f]+\.ghost$`)

// RemoveGhostFiles removes the ghost files that a killed restore has left in dir; they would make the next restore
// fail. It removes them by the same relative path under through, which is dir itself or an overlay of it. A pod that shares
// the directory may be changing it.
func RemoveGhostFiles(dir, through string) error {
	root, err := os.OpenRoot(through)
	if err != nil {
		return err
	}
	defer root.Close()
	return filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err == nil && ghostFile.MatchString(path) {
			err = root.RemoveAll(filepath.Join(".", strings.TrimPrefix(path, dir)))
		}
		return err
	})
}
