package store

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"sort"
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/pager"
)

// The files of a store.
const (
	pagesFile   = "pages"
	tableFile   = "table"
	presentFile = "present"
	goneFile    = "gone"
	wipedFile   = "wiped"
	bootFile    = "boot"
	viewPrefix  = "view-"
	newSuffix   = ".new" // marks an incomplete file
)

// Sealed is a finished store: its table is final, and content that is present never changes. The pager serves faults from it.
// After a post-copy resume, the agent also has it open to add the absent pages. It is safe for concurrent use.
type Sealed struct {
	dir     string
	table   layout
	mapping []byte   // of the table
	file    *os.File // of the contents
	present *bitmap  // one bit per slot; nil if all content is present
	gone    *bitmap  // one bit per entry

	changing sync.Mutex    // held while changing which pages are pending; lock before mu
	refs     *pager.Counts // guarded by changing; built on first use
	idle     []pager.Slot  // guarded by changing: unreferenced slots that have not been punched yet

	mu    sync.RWMutex
	views map[int]*View // guarded by mu
	next  int           // guarded by mu: ID of the next view
}

// Open opens the sealed store in dir. It returns fs.ErrNotExist if the store is missing or unsealed. The caller must close it.
func Open(dir string) (*Sealed, error) {
	s := &Sealed{dir: dir, views: map[int]*View{}}
	if err := s.open(); err != nil {
		return nil, errors.Join(fmt.Errorf("opening the page store in %s: %w", dir, err), s.Close())
	}
	return s, nil
}

func (s *Sealed) open() (err error) {
	if s.mapping, err = mapFile(filepath.Join(s.dir, tableFile), os.O_RDONLY, unix.PROT_READ); err != nil {
		return err
	}
	if s.table, err = parse(s.mapping); err != nil {
		return fmt.Errorf("reading %s: %w", tableFile, err)
	}
	head := s.table.header
	if s.file, err = os.OpenFile(filepath.Join(s.dir, pagesFile), os.O_RDWR, 0); err != nil {
		return err
	}
	if head.Absent > 0 {
		if s.present, err = openBitmap(filepath.Join(s.dir, presentFile), int(head.Slots)); err != nil {
			return err
		}
	}
	if s.gone, err = openBitmap(filepath.Join(s.dir, goneFile), int(head.Entries)); err != nil {
		return err
	}
	return s.openViews()
}

// Complete reports whether the store in dir had all content when it was sealed. It reads only the table's header.
func Complete(dir string) (bool, error) {
	f, err := os.Open(filepath.Join(dir, tableFile))
	if err != nil {
		return false, fmt.Errorf("looking at the page store in %s: %w", dir, err)
	}
	defer f.Close()
	var head header
	if _, err := io.ReadFull(f, unsafe.Slice((*byte)(unsafe.Pointer(&head)), headerSize)); err != nil {
		return false, fmt.Errorf("looking at the page store in %s: %w", dir, err)
	}
	return head.Absent == 0, nil
}

// Close unmaps and closes all files. Values that point into the mappings must not be used afterwards.
func (s *Sealed) Close() error {
	var errs []error
	for _, v := range s.views {
		errs = append(errs, v.close())
	}
	for _, b := range []*bitmap{s.present, s.gone} {
		if b != nil {
			errs = append(errs, b.close())
		}
	}
	if s.mapping != nil {
		errs = append(errs, unix.Munmap(s.mapping))
	}
	if s.file != nil {
		errs = append(errs, s.file.Close())
	}
	s.views, s.present, s.gone, s.mapping, s.file = nil, nil, nil, nil, nil
	return errors.Join(errs...)
}

// Spaces returns the address spaces in the store, sorted by container and pid.
func (s *Sealed) Spaces() []pager.Space {
	spaces := make([]pager.Space, len(s.table.spaces))
	for i, rec := range s.table.spaces {
		spaces[i] = s.table.name(rec)
	}
	return spaces
}

// Covers reports whether the table had every page of r when the store was sealed. If not, it returns the first missing address.
func (s *Sealed) Covers(r pager.Run) (missing uint64, ok bool) {
	i, known := s.search(r.Space)
	if !known {
		return r.Start, r.Pages == 0
	}
	extents := s.table.extentsOf(s.table.spaces[i])
	at := r.Start
	for n := sort.Search(len(extents), func(i int) bool { return extents[i].end() > at }); at < r.End(); n++ {
		if n == len(extents) || extents[n].Start > at {
			return at, false
		}
		at = extents[n].end()
	}
	return 0, true
}

// Touches reports whether the table had any page of r when the store was sealed.
func (s *Sealed) Touches(r pager.Run) bool {
	i, known := s.search(r.Space)
	if !known {
		return false
	}
	extents := s.table.extentsOf(s.table.spaces[i])
	n := sort.Search(len(extents), func(i int) bool { return extents[i].end() > r.Start })
	return n < len(extents) && extents[n].Start < r.End()
}

// Entries returns the number of pages in the table, across all spaces.
func (s *Sealed) Entries() int { return int(s.table.header.Entries) }

// Read fills into with the content of consecutive slots. A slot that is absent, or that no view needs any more, may read as
// zeros. The contents are not mapped, because reading thousands of scattered slots would cost a page fault each.
func (s *Sealed) Read(slot pager.Slot, into []byte) error {
	if _, err := s.file.ReadAt(into, int64(slot)*pager.PageSize); err != nil {
		return fmt.Errorf("reading the page store: %w", err)
	}
	return nil
}

// Present reports whether the content of a slot has arrived. Only Put, in any process, can make it true after sealing.
func (s *Sealed) Present(slot pager.Slot) bool {
	return s.present == nil || s.present.get(uint32(slot))
}

// Absent returns the number of slots that have no content yet.
func (s *Sealed) Absent() int {
	if s.present == nil {
		return 0
	}
	return int(s.table.header.Slots) - s.present.count()
}

// Remove removes a store, whether it is sealed, unsealed or partly removed. A missing store is not an error. A process that has
// it open keeps its mappings until it closes the store.
func Remove(dir string) error {
	// Remove these first, so that an interrupted removal leaves no valid store and uses almost no space.
	for _, name := range []string{tableFile, pagesFile} {
		if err := os.Remove(filepath.Join(dir, name)); err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, unix.ENOTDIR) {
			return fmt.Errorf("removing the page store: %w", err)
		}
	}
	if err := os.RemoveAll(dir); err != nil {
		return fmt.Errorf("removing the page store: %w", err)
	}
	return nil
}
