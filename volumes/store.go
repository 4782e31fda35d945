package volumes

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/state"
)

// A Store keeps layers, image names and pod overlays in one directory. It is safe for concurrent use by several goroutines and
// processes.
type Store struct {
	dir    string
	limits Limits
	keep   time.Duration // how long an unused layer stays
	needs  func() ([]state.Digest, error)
	space  func(ctx context.Context, bytes int64) error // checks for free disk space; nil: no check
	log    *slog.Logger
}

// An Option configures OpenStore.
type Option func(*Store)

// WithLimits sets the limits for each imported layer.
func WithLimits(l Limits) Option { return func(s *Store) { s.limits = l.withDefaults() } }

// WithLog sets the logger for warnings about the layers that are imported.
func WithLog(log *slog.Logger) Option { return func(s *Store) { s.log = log } }

// WithNeeds registers a function that lists the layers needed outside the store. They are protected like the layers of images.
func WithNeeds(needs func() ([]state.Digest, error)) Option {
	return func(s *Store) { s.needs = needs }
}

// WithRoom registers a free-space check. The store calls it before fetching layers, with their size where known, and repeatedly
// with 0 while writing them. An error aborts the import like a full disk. Repairs skip the check.
func WithRoom(space func(ctx context.Context, bytes int64) error) Option {
	return func(s *Store) { s.space = space }
}

// checkSpace returns ErrFull if the free-space check refuses that many more bytes.
func (s *Store) checkSpace(ctx context.Context, bytes int64) error {
	if s.space == nil {
		return nil
	}
	if err := s.space(ctx, bytes); err != nil {
		return fmt.Errorf("%w: %w", ErrFull, err)
	}
	return nil
}

// OpenStore opens or creates the store in dir, and deletes anything that a crash left incomplete.
func OpenStore(dir string, options ...Option) (*Store, error) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return nil, fmt.Errorf("opening store: %w", err)
	}
	s := &Store{limits: Limits{}.withDefaults(), keep: keepUnused, needs: func() ([]state.Digest, error) { return nil, nil }}
	s.log = slog.New(slog.DiscardHandler)
	for _, option := range options {
		option(s)
	}
	// Layers contain set-uid programs from other systems, so local users must not be able to reach them.
	for _, sub := range []string{"", "blobs/sha256", "layers/sha256", "images", "pods", "tmp"} {
		if err := os.MkdirAll(filepath.Join(dir, sub), 0o700); err != nil {
			return nil, fmt.Errorf("opening store: %w", explainFull(err, dir))
		}
	}
	// The kernel lists mounts by their real paths.
	if s.dir, err = filepath.EvalSymlinks(dir); err != nil {
		return nil, fmt.Errorf("opening store: %w", err)
	}
	if err := s.clean(); err != nil {
		return nil, fmt.Errorf("cleaning store %s: %w", dir, err)
	}
	if err := s.collect(); err != nil {
		return nil, fmt.Errorf("cleaning store %s: %w", dir, err)
	}
	return s, nil
}

// Roots returns the directory that holds the overlays of pods, including the data that they write.
func (s *Store) Roots() string { return filepath.Join(s.dir, "pods") }

func (s *Store) blobPath(d state.Digest) string {
	return filepath.Join(s.dir, "blobs/sha256", hexOf(d)+".tar.zst")
}

// notesPath returns the path of a layer's layerNotes. Most layers have none.
func (s *Store) notesPath(d state.Digest) string {
	return filepath.Join(s.dir, "blobs/sha256", hexOf(d)+".notes.json")
}

func (s *Store) layerPath(d state.Digest) string {
	return filepath.Join(s.dir, "layers/sha256", hexOf(d))
}

func hexOf(d state.Digest) string { return strings.TrimPrefix(string(d), "sha256:") }

// locked runs f under the store's lock, so that no other goroutine or process adds or removes layers or names.
func (s *Store) locked(f func() error) error {
	lock, err := os.OpenFile(filepath.Join(s.dir, "lock"), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return fmt.Errorf("locking store: %w", explainFull(err, s.dir))
	}
	defer lock.Close()
	if err := flock(lock, unix.LOCK_EX); err != nil {
		return fmt.Errorf("locking store: %w", err)
	}
	return f()
}

func flock(f *os.File, how int) error {
	for {
		if err := unix.Flock(int(f.Fd()), how); !errors.Is(err, unix.EINTR) {
			return err
		}
	}
}

// A scratch is a directory under tmp, locked by its user. An unlocked one was left by a crash.
type scratch struct {
	path string
	lock *os.File
}

func (s *Store) newScratch() (*scratch, error) {
	var made *scratch
	err := s.locked(func() error { // so that clean never sees it before it is locked
		dir, err := os.MkdirTemp(filepath.Join(s.dir, "tmp"), "")
		if err != nil {
			return err
		}
		lock, err := os.Open(dir)
		if err != nil {
			return err
		}
		made = &scratch{path: dir, lock: lock}
		return flock(lock, unix.LOCK_EX)
	})
	if err != nil {
		if made != nil {
			_ = made.remove()
		}
		return nil, fmt.Errorf("making a temporary directory: %w", explainFull(err, s.dir))
	}
	return made, nil
}

func (t *scratch) remove() error {
	return errors.Join(removeTree(t.path), t.lock.Close())
}

// clean deletes the scratch directories that are not locked.
func (s *Store) clean() error {
	return s.locked(func() error {
		left, err := os.ReadDir(filepath.Join(s.dir, "tmp"))
		if err != nil {
			return err
		}
		for _, entry := range left {
			if err := cleanOne(filepath.Join(s.dir, "tmp", entry.Name())); err != nil {
				return err
			}
		}
		return nil
	})
}

func cleanOne(dir string) error {
	lock, err := os.Open(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer lock.Close()
	if err := flock(lock, unix.LOCK_EX|unix.LOCK_NB); err != nil {
		if errors.Is(err, unix.EWOULDBLOCK) {
			return nil
		}
		return err
	}
	return removeTree(dir)
}

// SyncFS flushes the file system that contains path to disk. Call it before a snapshot of a running pod that has mapped files:
// afterwards, the first store to each page of a shared mapping updates the file's time again, so the next round sees it. Call
// it after the last Apply to make the copy as durable as the original.
func SyncFS(path string) error {
	fd, err := unix.Open(path, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("syncing the file system of %s: %w", path, err)
	}
	defer unix.Close(fd)
	if err := unix.Syncfs(fd); err != nil {
		return fmt.Errorf("syncing the file system of %s: %w", path, err)
	}
	return nil
}
