package checkpoint

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/durable"
	"github.com/drover-mesh/drover/internal/bounded"
	"github.com/drover-mesh/drover/internal/filecopy"
)

// Errors of a Store.
var (
	ErrNotFound = errors.New("there is no such checkpoint")
	ErrExists   = errors.New("there is a checkpoint of that name already")
	ErrFull     = errors.New("there is no room for a checkpoint")
	ErrDamaged  = errors.New("its files are not what they were")
)

// Spare is how many bytes of the file system checkpoints leave free.
const Spare = 1 << 30

// draftSuffix ends the directory names of incomplete checkpoints. A checkpoint's own name must not end with it.
const draftSuffix = ".draft"

// nameForm matches valid checkpoint names, which are used as directory names and in commands. The limit is 200
// characters.
var nameForm = regexp.MustCompile(`^[a-z0-9]([a-z0-9.-]{0,198}[a-z0-9])?$`)

// Store is a directory of checkpoints. Its methods are safe for concurrent use.
type Store struct {
	dir string

	mu     sync.Mutex
	making map[string]bool // drafts in progress, by name
	parts  map[string]part // waiting parts, by name
}

// Open opens the store in a directory, and creates that if needed. It removes the drafts of an earlier process, but
// keeps its parts.
func Open(dir string) (*Store, error) {
	if err := durable.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	drafts, err := filepath.Glob(filepath.Join(dir, "*"+draftSuffix))
	if err != nil {
		return nil, err
	}
	s := &Store{dir: dir, making: map[string]bool{}, parts: map[string]part{}}
	for _, draft := range drafts {
		if s.adopt(draft) {
			continue
		}
		if err := os.RemoveAll(draft); err != nil {
			return nil, fmt.Errorf("removing an unfinished checkpoint: %w", err)
		}
	}
	return s, nil
}

// Dir returns the directory of a checkpoint's files, which must not be modified.
func (s *Store) Dir(name string) string { return filepath.Join(s.dir, name) }

// Names returns the sorted names of all checkpoints, including damaged ones.
func (s *Store) Names() ([]string, error) {
	entries, err := os.ReadDir(s.dir)
	if err != nil {
		return nil, fmt.Errorf("listing checkpoints: %w", err)
	}
	var names []string
	for _, e := range entries {
		if !strings.HasSuffix(e.Name(), draftSuffix) {
			names = append(names, e.Name())
		}
	}
	return names, nil
}

// List returns all checkpoints, oldest first. It skips those with a damaged record, which Names still lists.
func (s *Store) List() ([]Checkpoint, error) {
	names, err := s.Names()
	if err != nil {
		return nil, err
	}
	var all []Checkpoint
	for _, name := range names {
		if c, err := s.Get(name); err == nil {
			all = append(all, c)
		}
	}
	slices.SortStableFunc(all, func(a, b Checkpoint) int { return cmp.Or(a.Taken.Compare(b.Taken), cmp.Compare(a.Name, b.Name)) })
	return all, nil
}

// Get returns a checkpoint, or ErrNotFound.
func (s *Store) Get(name string) (Checkpoint, error) {
	if !nameForm.MatchString(name) {
		return Checkpoint{}, fmt.Errorf("%w: %q", ErrNotFound, name)
	}
	c, err := read(s.Dir(name))
	if errors.Is(err, fs.ErrNotExist) {
		return c, fmt.Errorf("%w: %s", ErrNotFound, name)
	}
	if err != nil {
		return c, fmt.Errorf("reading checkpoint %s: %w", name, err)
	}
	return c, nil
}

// Verify reads all files of a checkpoint, and returns ErrDamaged if one differs from the record.
func (s *Store) Verify(ctx context.Context, name string) error {
	c, err := s.Get(name)
	if err != nil {
		return err
	}
	found, err := list(ctx, s.Dir(name))
	if err != nil {
		return fmt.Errorf("verifying checkpoint %s: %w", name, err)
	}
	if !slices.Equal(found, c.Files) {
		return fmt.Errorf("checkpoint %s is damaged: %w", name, ErrDamaged)
	}
	return nil
}

// Remove deletes a checkpoint, even a damaged one.
func (s *Store) Remove(name string) error {
	if _, err := s.Get(name); errors.Is(err, ErrNotFound) {
		return err
	}
	// After the rename it is no longer a checkpoint, even if the removal is interrupted.
	draft := s.Dir(name) + draftSuffix
	if err := durable.Rename(s.Dir(name), draft); err != nil {
		return fmt.Errorf("removing checkpoint %s: %w", name, err)
	}
	return os.RemoveAll(draft)
}

// Lend makes a working copy of a checkpoint for a borrower. Its images may be modified, except the page images: those
// and all other files are hard links to the checkpoint's own. The copy lasts until Return, the next Lend to the same
// borrower, or the next Open.
func (s *Store) Lend(name, borrower string) (dir string, err error) {
	c, err := s.Get(name)
	if err != nil {
		return "", err
	}
	dir = s.Dir(borrower) + draftSuffix
	err = os.RemoveAll(dir)
	for _, f := range c.Files {
		from, to := filepath.Join(s.Dir(name), filepath.FromSlash(f.Path)), filepath.Join(dir, filepath.FromSlash(f.Path))
		if err == nil {
			err = os.MkdirAll(filepath.Dir(to), 0o700)
		}
		switch {
		case err != nil:
			return "", fmt.Errorf("making a working copy of checkpoint %s: %w", name, err)
		case strings.HasPrefix(filepath.Base(to), "pages-"), !strings.HasPrefix(f.Path, imagesPrefix):
			err = os.Link(from, to)
		default:
			err = filecopy.Private(from, to)
		}
	}
	return dir, err
}

// Return removes a borrower's working copy.
func (s *Store) Return(borrower string) error { return os.RemoveAll(s.Dir(borrower) + draftSuffix) }

// Draft is a checkpoint that is being written.
type Draft struct {
	Dir   string // where to write its files
	store *Store
	name  string
	over  bool // guarded by store.mu
}

// Draft starts a checkpoint if there is space for that many bytes. A caller that writes more must leave [Spare] free.
// End the draft with Commit or Discard.
func (s *Store) Draft(name string, bytes int64) (*Draft, error) {
	d, err := s.reserve(name, s.Dir(name)+draftSuffix, bytes)
	if err != nil {
		return nil, err
	}
	if err := errors.Join(os.RemoveAll(d.Dir), os.Mkdir(d.Dir, 0o700)); err != nil {
		d.end()
		return nil, fmt.Errorf("making checkpoint %s: %w", name, err)
	}
	return d, nil
}

// reserve is like Draft, but the caller creates the directory.
func (s *Store) reserve(name, dir string, bytes int64) (*Draft, error) {
	if !nameForm.MatchString(name) {
		return nil, fmt.Errorf("a checkpoint can't be named %q: up to 200 lower-case letters, digits, and between them '-' and '.'", name)
	}
	if strings.HasSuffix(name, draftSuffix) {
		return nil, fmt.Errorf("a checkpoint can't be named %q: that suffix is reserved for unfinished checkpoints", name)
	}
	if err := s.Room(bytes); err != nil {
		return nil, err
	}
	if d := s.lockName(name, dir); d != nil {
		return d, nil
	}
	return nil, fmt.Errorf("%w: %s", ErrExists, name)
}

// lockName reserves a name for a draft, and takes over any part in its directory. It returns nil if the name is in use.
func (s *Store) lockName(name, dir string) *Draft {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, err := os.Lstat(s.Dir(name)); s.making[name] || err == nil {
		return nil
	}
	s.making[name] = true
	if dir == s.partDir(name) {
		delete(s.parts, name)
	}
	return &Draft{Dir: dir, store: s, name: name}
}

// Room returns ErrFull unless there is space for that many more bytes.
func (s *Store) Room(bytes int64) error {
	var st unix.Statfs_t
	if err := unix.Statfs(s.dir, &st); err != nil {
		return fmt.Errorf("reading the free space of %s: %w", s.dir, err)
	}
	if free := int64(st.Bavail) * st.Bsize; free < bytes+Spare {
		return fmt.Errorf("%w: %d MiB are free in %s, and it needs up to %d MiB, of which %d MiB must stay free", ErrFull, free>>20, s.dir, (bytes+Spare)>>20, Spare>>20)
	}
	return nil
}

// Commit turns the draft into a checkpoint that survives a power loss. A standby is the exception: it is useless on the
// node that makes it once that node is lost, so only its receiver syncs it. Commit sets c's Name and Files.
func (d *Draft) Commit(ctx context.Context, c Checkpoint) (Checkpoint, error) {
	var err error
	if c.Files, err = list(ctx, d.Dir); err != nil {
		return c, fmt.Errorf("making checkpoint %s: %w", d.name, err)
	}
	c.Name = d.name
	return c, d.commit(c, !c.Standby)
}

func (d *Draft) commit(c Checkpoint, lasting bool) error {
	err := c.write(d.Dir)
	if err == nil && lasting {
		err = syncFS(d.Dir)
	}
	if err == nil {
		err = durable.Rename(d.Dir, d.store.Dir(d.name))
	}
	if err != nil {
		return fmt.Errorf("making checkpoint %s: %w", d.name, err)
	}
	d.end()
	return nil
}

// read reads the record in the directory of a checkpoint.
func read(dir string) (c Checkpoint, err error) {
	data, err := bounded.ReadRecord(filepath.Join(dir, record))
	if err == nil {
		err = json.Unmarshal(data, &c)
	}
	return c, err
}

// write writes the record into the directory of a checkpoint.
func (c Checkpoint) write(dir string) error {
	data, err := json.Marshal(c)
	if err != nil {
		return err
	}
	return durable.WriteFile(filepath.Join(dir, record), data, 0o600)
}

// Discard removes the draft. After Commit it does nothing.
func (d *Draft) Discard() error {
	d.store.mu.Lock()
	over := d.over
	d.store.mu.Unlock()
	if over {
		return nil
	}
	defer d.end()
	return os.RemoveAll(d.Dir)
}

// end releases the name.
func (d *Draft) end() {
	d.store.mu.Lock()
	defer d.store.mu.Unlock()
	d.over = true
	delete(d.store.making, d.name)
}

// syncFS syncs the whole file system of a directory, because a checkpoint has many files, some of them gigabytes large.
func syncFS(dir string) error {
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer f.Close()
	return unix.Syncfs(int(f.Fd()))
}
