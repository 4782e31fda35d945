package volumes

import (
	"crypto/rand"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// trash holds files that were moved to tmp, so that they can be deleted without the store's lock. It needs no free space, since
// the disk may be full.
type trash []*scratch

// throw moves a file or directory to the trash, if it exists. The caller holds the lock and syncs the directory.
func (s *Store) throw(path string, into *trash) error {
	lock, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	one := &scratch{path: filepath.Join(s.dir, "tmp", rand.Text()), lock: lock}
	if err := errors.Join(flock(lock, unix.LOCK_EX), os.Rename(path, one.path)); err != nil {
		return errors.Join(err, lock.Close())
	}
	*into = append(*into, one)
	return nil
}

// empty deletes everything in the trash.
func (t trash) empty() error {
	var errs []error
	for _, one := range t {
		errs = append(errs, one.remove())
	}
	return errors.Join(errs...)
}
