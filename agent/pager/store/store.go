package store

import (
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/batch"
)

// ErrExists says that there is something in the directory that was to hold a store.
var ErrExists = errors.New("there is a page store already")

// Store is a store that is being filled: by a stream, from the first round to the end of the last, and images beside it.
type Store struct {
	dir   string
	limit int64 // bytes of contents
	file  *os.File

	// Of Receive alone, until it has returned.
	hasher  batch.Hasher
	zero    batch.Hash // of a page of zeros
	table   *table
	slots   slots
	sum     batch.Sum
	shared  *Shared
	copied  int64 // pages of shared memory that aren't zeros
	scratch [pager.PageSize]byte
	layout  layout // of the table when it was last written
	drafted bool   // and nothing has come since

	replaying bool // the stream is one that others follow

	kits sync.Pool // of *kit

	mu      sync.Mutex
	begun   bool       // guarded by mu: there was a stream
	ended   bool       // guarded by mu: and the last has ended, as it should or not
	failed  error      // guarded by mu: how
	frames  uint64     // guarded by mu: of it, that are done
	changed *sync.Cond // of frames or ended
}

// Create makes a store in dir, which it makes too: its parent must be there. limit is how many bytes of contents it takes; 0 is
// what the file system has room for now. The caller closes the store, and removes it with Remove.
func Create(dir string, limit int64) (*Store, error) {
	if limit < 0 {
		return nil, fmt.Errorf("making a page store: its limit is %d bytes", limit)
	}
	switch err := os.Mkdir(dir, 0o700); {
	case errors.Is(err, os.ErrExist):
		return nil, fmt.Errorf("%w in %s", ErrExists, dir)
	case err != nil:
		return nil, fmt.Errorf("making a page store: %w", err)
	}
	room, err := Room(dir)
	if err != nil {
		return nil, errors.Join(err, Remove(dir))
	}
	if limit == 0 {
		limit = room
	}
	limit = min(limit, (math.MaxUint32-1)*pager.PageSize)
	file, err := os.OpenFile(filepath.Join(dir, pagesFile), os.O_CREATE|os.O_EXCL|os.O_RDWR, 0o600)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("making a page store: %w", err), Remove(dir))
	}
	s := &Store{dir: dir, limit: limit, file: file, table: newTable(leafLimit(limit)), shared: newShared(Places{})}
	s.changed = sync.NewCond(&s.mu)
	return s, nil
}

// maxSlot is the highest slot within the limit. Slot 0, which has no content, has its page in the file all the same.
func (s *Store) maxSlot() pager.Slot { return pager.Slot(s.limit / pager.PageSize) }

// leafLimit bounds the leaves of the table of a store. A full leaf describes leafPages pages; pages that many processes share
// have an entry in each, and pages that lie far apart have a leaf each, so there is room for several times what the contents
// alone would need. All leaves together stay within 1/128 of the limit and 64 MiB.
func leafLimit(limit int64) uint32 {
	return uint32((limit/128 + 64<<20) / (leafPages * 4))
}

// Room is how many bytes of contents a store in dir, or below it, could take as the file system is now. (What the host's memory
// allows is another matter, if that is a tmpfs.)
func Room(dir string) (int64, error) {
	var fs unix.Statfs_t
	if err := unix.Statfs(dir, &fs); err != nil {
		return 0, fmt.Errorf("asking how much room there is in %s: %w", dir, err)
	}
	// The tables and the bitmaps of a store need some hundredth of what its contents do.
	return int64(fs.Bavail) * fs.Bsize / 64 * 63, nil
}

// Close closes the file of the contents, and the shared memory that nobody has taken. It doesn't remove the store.
func (s *Store) Close() error { return errors.Join(s.file.Close(), s.shared.Close()) }

// Size is how many bytes of contents the store takes, on its file system. It may be called at any time until Close.
func (s *Store) Size() (int64, error) {
	info, err := s.file.Stat()
	if err != nil {
		return 0, fmt.Errorf("measuring the page store: %w", err)
	}
	return info.Sys().(*syscall.Stat_t).Blocks * 512, nil
}
