package volumes

import (
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/drover-mesh/drover/durable"
)

// draftUpper is the suffix of an upper that is not complete.
const draftUpper = ".new"

// ResetRoot unmounts an overlay and discards what was written to it. The next Prepare or Mount starts from its layers again.
// After a crash it has either all of its files or none.
func (s *Store) ResetRoot(uid string) error {
	upper, err := s.Upper(uid)
	if err != nil {
		return err
	}
	if err := s.Unmount(uid); err != nil {
		return err
	}
	// The directory itself is used again, because a standby may know its inode number.
	if err = durable.Rename(upper, upper+draftUpper); err == nil || errors.Is(err, fs.ErrNotExist) {
		err = makeEmptyDir(upper + draftUpper) // Prepare would do that under the store's lock
	}
	if err != nil {
		return fmt.Errorf("resetting the root file system of pod %s: %w", uid, err)
	}
	return nil
}

// makeEmptyDir creates a directory, or deletes its contents.
func makeEmptyDir(path string) error {
	if err := os.Mkdir(path, 0o700); !errors.Is(err, fs.ErrExist) {
		return err
	}
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	return emptyDir(dir)
}
