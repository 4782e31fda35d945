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

// ErrExists means that the directory for a new store already exists.
var ErrExists = errors.New("there is a page store already")

// Store is a store that is receiving the memory stream of all rounds, and the images that refer to it.
type Store struct {
	dir   string
	limit int64 // bytes of contents
	file  *os.File

	// Used only by Receive until it returns.
	hasher  batch.Hasher
	zero    batch.Hash // of a page of zeros
	table   *table
	slots   slots
	sum     batch.Sum
	shared  *Shared
	copied  int64 // nonzero pages of shared memory
	scratch [pager.PageSize]byte
	layout  layout // the table as last written
	drafted bool   // nothing has arrived since the table was written

	replaying bool // other streams follow the current one

	kits sync.Pool // of *kit

	mu      sync.Mutex
	begun   bool       // guarded by mu: a stream has started
	ended   bool       // guarded by mu: the last stream has ended, successfully or not
	failed  error      // guarded by mu: its error
	frames  uint64     // guarded by mu: its frames applied so far
	changed *sync.Cond // signals a change of frames or ended
}

// Create creates the directory dir, whose parent must exist, and a store in it. limit is the most bytes of content to accept; 0
// means the file system's current free space. The caller must close the store and remove it with Remove.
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
	available, err := Room(dir)
	if err != nil {
		return nil, errors.Join(err, Remove(dir))
	}
	if limit == 0 {
		limit = available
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

// maxSlot returns the highest slot within the limit. Slot 0 has no content but still has an offset in the file.
func (s *Store) maxSlot() pager.Slot { return pager.Slot(s.limit / pager.PageSize) }

// leafLimit returns the most leaves that a store's table may have. A full leaf describes leafPages pages. A page that processes
// share has an entry in each, and scattered pages need a leaf each, so the limit is several times what the content alone needs.
// All leaves together take at most 1/128 of limit plus 64 MiB.
func leafLimit(limit int64) uint32 {
	return uint32((limit/128 + 64<<20) / (leafPages * 4))
}

// Room returns how many bytes of content fit into the free space of dir's file system. For a tmpfs, it does not consider
// whether the host has that much memory.
func Room(dir string) (int64, error) {
	var fs unix.Statfs_t
	if err := unix.Statfs(dir, &fs); err != nil {
		return 0, fmt.Errorf("asking how much room there is in %s: %w", dir, err)
	}
	// The tables and bitmaps need about 1% of the content's size.
	return int64(fs.Bavail) * fs.Bsize / 64 * 63, nil
}

// Close closes the content file and any shared memory that was not handed over. It doesn't remove the store.
func (s *Store) Close() error { return errors.Join(s.file.Close(), s.shared.Close()) }

// Size returns the space that the content uses on the file system, in bytes. It may be called at any time before Close.
func (s *Store) Size() (int64, error) {
	info, err := s.file.Stat()
	if err != nil {
		return 0, fmt.Errorf("measuring the page store: %w", err)
	}
	return info.Sys().(*syscall.Stat_t).Blocks * 512, nil
}
