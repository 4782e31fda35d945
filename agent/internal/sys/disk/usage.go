package disk

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/internal/inodes"
)

// Usage returns the bytes that a directory tree occupies, and the number of files of any type in it.
func Usage(dir string) (bytes, files int64, err error) {
	t := NewTally(0)
	err = t.Add(context.Background(), dir)
	return t.bytes, t.files, err
}

// A Tally adds up the disk usage of files, which may change during the scan. A file with several hard links counts once.
type Tally struct {
	bytes, files int64

	device uint64         // directories on other devices are skipped; 0 skips none
	seen   map[inode]bool // the directories passed to Add, and files with several links
}

type inode struct{ device, number uint64 }

// NewTally returns a tally that skips directories on other devices than the given one; 0 means any. It counts
// the files on mounted images, whose own file is hidden.
func NewTally(device uint64) *Tally { return &Tally{device: device, seen: map[inode]bool{}} }

// Bytes returns the total so far.
func (t *Tally) Bytes() int64 { return t.bytes }

// Add counts a directory tree.
func (t *Tally) Add(ctx context.Context, dir string) error {
	dir, err := filepath.EvalSymlinks(dir)
	if err != nil {
		return ignoreRace(err)
	}
	return t.walk(ctx, unix.AT_FDCWD, dir, true)
}

// walk uses directory descriptors, because a pod can create paths longer than PATH_MAX.
func (t *Tally) walk(ctx context.Context, parent int, name string, top bool) error {
	var st unix.Stat_t
	if err := unix.Fstatat(parent, name, &st, unix.AT_SYMLINK_NOFOLLOW); err != nil {
		return ignoreRace(&fs.PathError{Op: "stat", Path: name, Err: err})
	}
	id, isDir := inode{st.Dev, st.Ino}, st.Mode&unix.S_IFMT == unix.S_IFDIR
	if t.seen[id] || isDir && t.device != 0 && st.Dev != t.device && !inodes.IsImage(st.Dev) {
		return nil
	}
	if top || !isDir && st.Nlink > 1 {
		t.seen[id] = true
	}
	t.bytes += st.Blocks * 512 // stat(2)
	t.files++
	if !isDir {
		return nil
	}
	fd, err := unix.Openat(parent, name, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return ignoreRace(&fs.PathError{Op: "open", Path: name, Err: err})
	}
	dir := os.NewFile(uintptr(fd), name)
	defer dir.Close()
	for ctx.Err() == nil {
		names, err := dir.Readdirnames(1000)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return ignoreRace(err)
		}
		for _, name := range names {
			if err := t.walk(ctx, fd, name, false); err != nil {
				return err
			}
		}
	}
	return context.Cause(ctx)
}

// ignoreRace drops an error that means that a file was removed or changed its type during the scan.
func ignoreRace(err error) error {
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ENOTDIR) || errors.Is(err, unix.ELOOP) {
		return nil
	}
	return err
}
