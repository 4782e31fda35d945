package disk

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// Usage is what a directory and all below it takes, in bytes and in files of all types.
func Usage(dir string) (bytes, files int64, err error) {
	t := NewTally(0)
	err = t.Add(context.Background(), dir)
	return t.bytes, t.files, err
}

// A Tally adds up files, which may change meanwhile. Each counts once, whatever names it has.
type Tally struct {
	bytes, files int64

	device uint64         // directories on others don't count; 0 is any
	seen   map[inode]bool // what was added by its name, and files with several
}

type inode struct{ device, number uint64 }

// Add counts a directory and all below it.
func (t *Tally) Add(ctx context.Context, dir string) error {
	dir, err := filepath.EvalSymlinks(dir)
	if err != nil {
		return unlessChanged(err)
	}
	return t.walk(ctx, unix.AT_FDCWD, dir, true)
}

// walk goes by descriptors: a pod can make paths that are longer than the kernel takes.
func (t *Tally) walk(ctx context.Context, parent int, name string, top bool) error {
	var st unix.Stat_t
	if err := unix.Fstatat(parent, name, &st, unix.AT_SYMLINK_NOFOLLOW); err != nil {
		return unlessChanged(&fs.PathError{Op: "stat", Path: name, Err: err})
	}
	id, isDir := inode{st.Dev, st.Ino}, st.Mode&unix.S_IFMT == unix.S_IFDIR
	if t.seen[id] || isDir && t.device != 0 && st.Dev != t.device {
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
		return unlessChanged(&fs.PathError{Op: "open", Path: name, Err: err})
	}
	dir := os.NewFile(uintptr(fd), name)
	defer dir.Close()
	for ctx.Err() == nil {
		names, err := dir.Readdirnames(1000)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return unlessChanged(err)
		}
		for _, name := range names {
			if err := t.walk(ctx, fd, name, false); err != nil {
				return err
			}
		}
	}
	return context.Cause(ctx)
}

// unlessChanged is nil for an error that says that a file is gone, or of another type by now.
func unlessChanged(err error) error {
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ENOTDIR) || errors.Is(err, unix.ELOOP) {
		return nil
	}
	return err
}

// NewTally returns a tally that skips directories on other devices than the given one; 0 means any.
func NewTally(device uint64) *Tally { return &Tally{device: device, seen: map[inode]bool{}} }

// Bytes returns the total so far.
func (t *Tally) Bytes() int64 { return t.bytes }
