package disk

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// Reserve is what must stay free beside what a pod brings, in bytes.
const Reserve = 64 << 20

// Writer is a file that leaves some space of its file system to others: how much a source has said that it would send binds
// nobody, and how much a pod has changed isn't known beforehand.
type Writer struct {
	File    *os.File
	Reserve int64
	left    int // bytes that may be written before it looks again
}

// CheckEvery is how much may be written unseen, in bytes.
const CheckEvery = 8 << 20

func (s *Writer) Write(p []byte) (int, error) {
	if s.left -= len(p); s.left < 0 {
		var st unix.Statfs_t
		if err := unix.Fstatfs(int(s.File.Fd()), &st); err != nil {
			return 0, fmt.Errorf("asking for free space: %w", err)
		}
		if free := int64(st.Bavail) * st.Bsize; free < s.Reserve {
			return 0, fmt.Errorf("%d MiB are left for %s, and %d stay free for others", free>>20, s.File.Name(), s.Reserve>>20)
		}
		s.left = CheckEvery
	}
	return s.File.Write(p)
}

// FileSystem identifies a file system of this host.
type FileSystem struct {
	Dir    string // a directory on it
	Device uint64
}

// Of is that on which a directory is, or would be made.
func Of(dir string) (FileSystem, error) {
	var st unix.Stat_t
	err := unix.Stat(dir, &st)
	if errors.Is(err, fs.ErrNotExist) && dir != filepath.Dir(dir) {
		return Of(filepath.Dir(dir))
	}
	if err != nil {
		return FileSystem{}, fmt.Errorf("looking for the disk of %s: %w", dir, err)
	}
	return FileSystem{Dir: dir, Device: st.Dev}, nil
}

// Free is how much room there is on the file system of a directory.
func Free(dir string) (int64, error) {
	var st unix.Statfs_t
	err := unix.Statfs(dir, &st)
	return int64(st.Bavail) * st.Bsize, err
}
