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
	newSuffix   = ".new" // of a file that isn't whole yet
)

// Sealed is a store that is complete: the table is final, and what content is there doesn't change. The pager answers faults
// from it; after a post-copy resume the agent has it open at the same time and adds what was absent. Its methods may be called
// concurrently.
type Sealed struct {
	dir     string
	table   layout
	mapping []byte   // of the table
	file    *os.File // of the contents
	present *bitmap  // a bit a slot; nil if all content is there
	gone    *bitmap  // a bit an entry

	changing sync.Mutex    // held by who changes what is owed; taken before mu
	refs     *pager.Counts // guarded by changing; nil until they are first needed
	idle     []pager.Slot  // guarded by changing: slots to which nothing refers any more and whose memory wasn't given back

	mu    sync.RWMutex
	views map[int]*View // guarded by mu
	next  int           // guarded by mu: the number of the next view
}

// Open opens the sealed store in dir. The error is fs.ErrNotExist if there is none, or one that wasn't sealed. The caller closes it.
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

// Complete says whether the store in dir had all contents when it was sealed. To know only that it needn't be opened.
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

// Close unmaps and closes all that is open. What was returned of the mappings must not be touched any more.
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

// Spaces are the address spaces of which the store knows pages, in order of container and pid.
func (s *Sealed) Spaces() []pager.Space {
	spaces := make([]pager.Space, len(s.table.spaces))
	for i, rec := range s.table.spaces {
		spaces[i] = s.table.name(rec)
	}
	return spaces
}

// Covers says whether the store was given every page of r when it was sealed, whatever has become of them since; if it wasn't,
// which is the first.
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

// Touches says whether the store was given any page of r when it was sealed.
func (s *Sealed) Touches(r pager.Run) bool {
	i, known := s.search(r.Space)
	if !known {
		return false
	}
	extents := s.table.extentsOf(s.table.spaces[i])
	n := sort.Search(len(extents), func(i int) bool { return extents[i].end() > r.Start })
	return n < len(extents) && extents[n].Start < r.End()
}

// Entries is how many pages of all spaces the store knew when it was sealed.
func (s *Sealed) Entries() int { return int(s.table.header.Entries) }

// Read reads the contents of adjacent slots, as many as into holds. That of a slot that isn't present, or that no view owes any more, reads
// as zeros. (The contents aren't mapped: whoever looks at thousands that lie anywhere would wait for a page fault of his own each time.)
func (s *Sealed) Read(slot pager.Slot, into []byte) error {
	if _, err := s.file.ReadAt(into, int64(slot)*pager.PageSize); err != nil {
		return fmt.Errorf("reading the page store: %w", err)
	}
	return nil
}

// Present says whether the content of a slot is there. It can become true only by Put, in this process or in another.
func (s *Sealed) Present(slot pager.Slot) bool {
	return s.present == nil || s.present.get(uint32(slot))
}

// Absent is how many slots have no content yet.
func (s *Sealed) Absent() int {
	if s.present == nil {
		return 0
	}
	return int(s.table.header.Slots) - s.present.count()
}

// Remove removes a store, sealed or not, or what is left of one. It is no error if there is none. Who has it open keeps what is
// mapped until he closes it.
func Remove(dir string) error {
	// These first: whoever is killed after them leaves no store, and next to nothing.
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
