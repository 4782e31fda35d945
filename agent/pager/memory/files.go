package memory

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/pager"
)

// meetFiles discovers the in-memory files, whether or not a process has them open. The mapped pages of a deleted file count as
// pages of the processes that map it.
func (r *round) meetFiles() error {
	for name, dir := range r.memory.files.Dirs {
		if err := r.meetTmpfs(name, dir); err != nil {
			return err
		}
	}
	for key, o := range r.memory.objects {
		if o.named && o.seen != r.memory.scans {
			r.leave(key, o)
		}
	}
	return nil
}

// meetTmpfs discovers the files of one tmpfs. It uses an os.Root, because the pod can change the tree during the walk.
func (r *round) meetTmpfs(name, dir string) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	return fs.WalkDir(root.FS(), ".", func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return ignoreNotExist(err)
		}
		info, err := entry.Info()
		if err != nil || !info.Mode().IsRegular() || !r.memory.files.Pick(info) {
			return ignoreNotExist(err)
		}
		st := info.Sys().(*syscall.Stat_t)
		key := keyOf(st.Dev, st.Ino)
		o := r.memory.objects[key]
		if o != nil && !o.named { // it had no name when a mapping of it was first seen
			r.leave(key, o)
			o = nil
		}
		if o == nil {
			if o, err = openFile(root, path, key); o == nil || err != nil {
				return err
			}
			o.id = pager.File(name, int(key.inode))
			r.addShared(key, o)
		}
		r.see(o)
		return nil
	})
}

// ignoreNotExist returns nil if err means that the file has just been removed, and err otherwise.
func ignoreNotExist(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// openFile opens a file. It returns nil if the file is gone or was replaced.
func openFile(root *os.Root, path string, key objectKey) (*object, error) {
	f, err := root.OpenFile(path, os.O_RDONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, ignoreNotExist(err)
	}
	defer f.Close()
	var st unix.Stat_t
	if err := unix.Fstat(int(f.Fd()), &st); err != nil || keyOf(st.Dev, st.Ino) != key {
		return nil, err
	}
	if key.inode > math.MaxInt32 {
		return nil, fmt.Errorf("%s has the number %d, which is more than can be sent", path, key.inode)
	}
	fd, err := unix.FcntlInt(f.Fd(), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	return &object{fd: fd, named: true}, nil
}
