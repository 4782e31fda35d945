package disk

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/internal/inodes"
)

// Reserve is how many bytes must stay free after an incoming pod's data is stored.
const Reserve = 64 << 20

// CheckEvery is how many bytes are written between two checks for space.
const CheckEvery = 8 << 20

// Writer writes to File, and fails when less than Reserve bytes are free on its file system. A check in advance is not enough:
// a source may send more than it announced, and the size of a pod's changes is not known beforehand.
type Writer struct {
	File    *os.File
	Reserve int64
	budget  int // bytes that may be written before the next check
}

func (w *Writer) Write(p []byte) (int, error) {
	if w.budget -= len(p); w.budget < 0 {
		var st unix.Statfs_t
		if err := unix.Fstatfs(int(w.File.Fd()), &st); err != nil {
			return 0, fmt.Errorf("checking free disk space: %w", err)
		}
		if free := int64(st.Bavail) * st.Bsize; free < w.Reserve {
			return 0, fmt.Errorf("disk is almost full: %d MiB are left for %s, and %d MiB must stay free", free>>20, w.File.Name(), w.Reserve>>20)
		}
		w.budget = CheckEvery
	}
	return w.File.Write(p)
}

// FileSystem identifies a file system of this host.
type FileSystem struct {
	Dir    string // a directory on it
	Device uint64
}

// Of returns the file system that holds dir, or would hold it if it were created. For an image it returns the one under it.
func Of(dir string) (FileSystem, error) {
	var st unix.Stat_t
	err := unix.Stat(dir, &st)
	if (errors.Is(err, fs.ErrNotExist) || err == nil && inodes.IsImage(st.Dev)) && dir != filepath.Dir(dir) {
		return Of(filepath.Dir(dir))
	}
	if err != nil {
		return FileSystem{}, fmt.Errorf("finding the file system of %s: %w", dir, err)
	}
	return FileSystem{Dir: dir, Device: st.Dev}, nil
}

// Free returns the free bytes on the file system that holds dir.
func Free(dir string) (int64, error) {
	var st unix.Statfs_t
	err := unix.Statfs(dir, &st)
	return int64(st.Bavail) * st.Bsize, err
}
