package volumes

import (
	"bytes"
	"errors"
	"math"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"
)

// ship packs one round and applies it. Extra data follows the snapshot and must stay unread.
func ship(t testing.TB, from, to string, since Manifest, force func(string) bool) (Manifest, Stats) {
	t.Helper()
	var wire bytes.Buffer
	now, stats, err := Pack(t.Context(), &wire, from, since, force)
	require.NoError(t, err)
	require.EqualValues(t, stats.Bytes, wire.Len())
	wire.WriteString("behind")
	require.NoError(t, Apply(t.Context(), &wire, to))
	require.Equal(t, "behind", wire.String())
	return now, stats
}

func TestRoundsOfRandomChangesMakeTreesEqual(t *testing.T) {
	seeds := uint64(12)
	if testing.Short() {
		seeds = 3
	}
	for seed := range seeds {
		m := newMutator(t, seed)
		require.NoError(t, os.Mkdir(m.root, 0o755))
		to := t.TempDir()
		require.NoError(t, os.WriteFile(filepath.Join(to, "left over"), nil, 0o600))
		var known Manifest
		for range 6 {
			for range m.IntN(60) {
				m.change(t)
			}
			known, _ = ship(t, m.root, to, known, nil)
			requireSameTree(t, m.root, to)
		}
	}
}

func TestPackWhileThePodWrites(t *testing.T) {
	seeds := uint64(3)
	if testing.Short() {
		seeds = 1
	}
	for seed := range seeds {
		m := newMutator(t, seed)
		require.NoError(t, os.Mkdir(m.root, 0o755))
		for range 300 {
			m.change(t)
		}
		to := t.TempDir()
		var frozen atomic.Bool
		var group errgroup.Group
		group.Go(func() error {
			for !frozen.Load() {
				m.change(t)
			}
			return nil
		})
		var known Manifest
		for range 20 {
			known, _ = ship(t, m.root, to, known, nil)
		}
		frozen.Store(true)
		require.NoError(t, group.Wait())
		ship(t, m.root, to, known, nil)
		requireSameTree(t, m.root, to)
	}
}

// awaitTick waits until the file timestamp clock has passed the tick in which a tree was changed.
func awaitTick(t testing.TB) {
	t.Helper()
	var start, now unix.Timespec
	require.NoError(t, unix.ClockGettime(unix.CLOCK_REALTIME, &start))
	for now = start; now.Nano()-start.Nano() <= int64(2*tick); {
		pause := unix.NsecToTimespec(int64(tick))
		_ = unix.Nanosleep(&pause, nil)
		require.NoError(t, unix.ClockGettime(unix.CLOCK_REALTIME, &now))
	}
}

func TestOnlyChangesAreShipped(t *testing.T) {
	from, to := t.TempDir(), t.TempDir()
	for _, name := range []string{"a", "b", "c"} {
		require.NoError(t, os.WriteFile(filepath.Join(from, name), bytes.Repeat([]byte(name), 1<<20), 0o644))
	}
	require.NoError(t, os.Link(filepath.Join(from, "c"), filepath.Join(from, "c2")))
	awaitTick(t)
	known, stats := ship(t, from, to, Manifest{}, nil)
	require.Equal(t, 5, stats.Shipped)
	known, stats = ship(t, from, to, known, nil)
	require.Equal(t, Stats{Scanned: 5, Bytes: stats.Bytes}, stats)
	require.Less(t, stats.Bytes, int64(200))

	require.NoError(t, os.Chmod(filepath.Join(from, "a"), 0o600))
	require.NoError(t, os.Remove(filepath.Join(from, "b")))
	awaitTick(t)
	known, stats = ship(t, from, to, known, nil)
	require.Equal(t, 2, stats.Shipped, "the file and the root, which has lost a name")
	require.Equal(t, 1, stats.Deleted)

	require.NoError(t, os.Link(filepath.Join(from, "c"), filepath.Join(from, "c3")))
	known, _ = ship(t, from, to, known, nil)
	require.NoError(t, os.Remove(filepath.Join(from, "c")))
	ship(t, from, to, known, nil)
	requireSameTree(t, from, to)
}

func TestMappedFilesAreForced(t *testing.T) {
	from, to := t.TempDir(), t.TempDir()
	file := filepath.Join(from, "mapped")
	require.NoError(t, os.WriteFile(file, make([]byte, 8192), 0o644))
	f, err := os.OpenFile(file, os.O_RDWR, 0)
	require.NoError(t, err)
	defer f.Close()
	memory, err := unix.Mmap(int(f.Fd()), 0, 8192, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	require.NoError(t, err)
	memory[0] = 1
	awaitTick(t)
	force := func(p string) bool { return p == "mapped" }
	known, _ := ship(t, from, to, Manifest{}, force)
	memory[1] = 2 // into a page that is dirty already: no fault, no new time
	require.NoError(t, unix.Munmap(memory))
	known, stats := ship(t, from, to, known, nil)
	require.Equal(t, 1, stats.Compared, "what was mapped in the round before is compared once more")
	require.Equal(t, 1, stats.Shipped)
	requireSameTree(t, from, to)
	awaitTick(t) // the page may have been written back meanwhile, so that the second store did change the time
	known, _ = ship(t, from, to, known, nil)
	_, stats = ship(t, from, to, known, nil)
	require.Zero(t, stats.Compared)
}

func TestAStoreThroughAMappingIsSeenAfterSync(t *testing.T) {
	from, to := t.TempDir(), t.TempDir()
	file := filepath.Join(from, "mapped")
	require.NoError(t, os.WriteFile(file, make([]byte, 8192), 0o644))
	f, err := os.OpenFile(file, os.O_RDWR, 0)
	require.NoError(t, err)
	defer f.Close()
	memory, err := unix.Mmap(int(f.Fd()), 0, 8192, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	require.NoError(t, err)
	defer func() { require.NoError(t, unix.Munmap(memory)) }()
	memory[0] = 1
	require.NoError(t, SyncFS(from))
	awaitTick(t)
	known, _ := ship(t, from, to, Manifest{}, nil)
	memory[0] = 2
	var force func(string) bool
	if fs := (unix.Statfs_t{}); unix.Statfs(from, &fs) == nil && fs.Type == unix.TMPFS_MAGIC {
		force = func(p string) bool { return p == "mapped" } // writes nothing back, so sees no store
	}
	_, stats := ship(t, from, to, known, force)
	require.Equal(t, 1, stats.Shipped)
	requireSameTree(t, from, to)
}

// TestWhatChangesDuringARound changes the tree between the scan and the read, which is when force is called.
func TestWhatChangesDuringARound(t *testing.T) {
	for name, change := range map[string]func(from string) (back func() error, err error){
		"directory away and back": func(from string) (func() error, error) { // the times of its contents don't change
			d, e := filepath.Join(from, "d"), filepath.Join(from, "e")
			return func() error { return os.Rename(e, d) }, os.Rename(d, e)
		},
		"file becomes a FIFO": func(from string) (func() error, error) { // opening it would block
			f := filepath.Join(from, "d/f")
			return nil, errors.Join(os.Remove(f), unix.Mkfifo(f, 0o600))
		},
		"directory becomes a link": func(from string) (func() error, error) {
			d := filepath.Join(from, "d")
			return nil, errors.Join(os.Rename(d, d+"2"), os.Symlink("/etc", d))
		},
		"file grows": func(from string) (func() error, error) {
			return nil, os.Truncate(filepath.Join(from, "d/f"), 1<<20)
		},
		"file shrinks": func(from string) (func() error, error) { return nil, os.Truncate(filepath.Join(from, "d/f"), 1) },
		"all goes": func(from string) (func() error, error) {
			return nil, os.RemoveAll(filepath.Join(from, "d"))
		},
	} {
		t.Run(name, func(t *testing.T) {
			from, to := t.TempDir(), t.TempDir()
			require.NoError(t, os.Mkdir(filepath.Join(from, "d"), 0o755))
			require.NoError(t, os.WriteFile(filepath.Join(from, "d/f"), []byte("content"), 0o644))
			require.NoError(t, os.Link(filepath.Join(from, "d/f"), filepath.Join(from, "g")))
			awaitTick(t)
			var back func() error
			var once sync.Once
			known, _ := ship(t, from, to, Manifest{}, func(string) bool {
				once.Do(func() {
					var err error
					back, err = change(from)
					require.NoError(t, err)
				})
				return false
			})
			if back != nil {
				require.NoError(t, back())
			}
			ship(t, from, to, known, nil)
			requireSameTree(t, from, to)
		})
	}
}

func TestWhatHasJustChangedIsComparedAgain(t *testing.T) {
	from, to := t.TempDir(), t.TempDir()
	awaitTick(t)
	require.NoError(t, os.WriteFile(filepath.Join(from, "a"), []byte("a"), 0o644))
	known, _ := ship(t, from, to, Manifest{}, nil)
	awaitTick(t)
	known, stats := ship(t, from, to, known, nil)
	require.Equal(t, 2, stats.Compared, "it may have changed again within one tick of the clock")
	require.Zero(t, stats.Shipped, "but it has not")
	_, stats = ship(t, from, to, known, nil)
	require.Zero(t, stats.Compared)
}

func TestHolesStayHoles(t *testing.T) {
	from, to := t.TempDir(), t.TempDir()
	f, err := os.Create(filepath.Join(from, "sparse"))
	require.NoError(t, err)
	_, err = f.WriteAt([]byte("in the middle"), 1<<39)
	require.NoError(t, err)
	require.NoError(t, f.Truncate(1<<40))
	require.NoError(t, f.Close())
	_, stats := ship(t, from, to, Manifest{}, nil)
	require.Less(t, stats.Bytes, int64(1<<20))
	var st unix.Stat_t
	require.NoError(t, unix.Stat(filepath.Join(to, "sparse"), &st))
	require.EqualValues(t, 1<<40, st.Size)
	require.Less(t, st.Blocks*512, int64(1<<20))
	g, err := os.Open(filepath.Join(to, "sparse"))
	require.NoError(t, err)
	defer g.Close()
	got := make([]byte, 13)
	_, err = g.ReadAt(got, 1<<39)
	require.NoError(t, err)
	require.Equal(t, "in the middle", string(got))
}

func TestManifestCountsFilesAndSpace(t *testing.T) {
	from := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(from, "a"), bytes.Repeat([]byte("x"), 1<<20), 0o644))
	require.NoError(t, SyncFS(from))
	m, err := Scan(t.Context(), from)
	require.NoError(t, err)
	require.Equal(t, 2, m.Files())
	require.GreaterOrEqual(t, m.Bytes(), int64(1<<20))
	_, err = Scan(t.Context(), filepath.Join(from, "none"))
	require.ErrorIs(t, err, os.ErrNotExist)
}

// A write in progress while a file was read updates no timestamp when it ends.
func TestWhatIsInDoubtIsLookedAtAgain(t *testing.T) {
	from, to := t.TempDir(), t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(from, "file"), []byte("half"), 0o600))
	known, stats := ship(t, from, to, Manifest{}, nil)
	for stats.Compared > 0 { // it has just been made
		known, stats = ship(t, from, to, known, nil)
	}
	known.Doubt(time.Now().Add(time.Hour))
	known, stats = ship(t, from, to, known, nil)
	require.Zero(t, stats.Compared)
	known.Doubt(time.Time{})
	_, stats = ship(t, from, to, known, nil)
	require.Positive(t, stats.Compared)
}

func TestANameThatAFileGotDuringAScanBecomesALink(t *testing.T) {
	from, to := t.TempDir(), t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(from, "a"), []byte("content"), 0o600))
	before, err := Scan(t.Context(), from)
	require.NoError(t, err)
	require.NoError(t, os.Link(filepath.Join(from, "a"), filepath.Join(from, "b")))
	seen, err := Scan(t.Context(), from)
	require.NoError(t, err)
	seen.files["a"] = before.files["a"]
	var wire bytes.Buffer
	known, _, err := packScanned(t.Context(), &wire, from, Manifest{}, seen, Hints{})
	require.NoError(t, err)
	require.NoError(t, Apply(t.Context(), &wire, to))
	ship(t, from, to, known, nil)
	requireSameTree(t, from, to)
}

func TestOnlyWhatWasWrittenIsRead(t *testing.T) {
	from, to := t.TempDir(), t.TempDir()
	w, err := OpenWatch(from)
	require.NoError(t, err)
	defer w.Close()
	var known Manifest
	read := func(rest int64, ranges ...[2]int64) int64 {
		var wire bytes.Buffer
		var stats Stats
		known, stats, err = w.Pack(t.Context(), &wire, known, Hints{Written: func(uint64) ([][2]int64, int64) { return ranges, rest }})
		require.NoError(t, err)
		require.NoError(t, Apply(t.Context(), &wire, to))
		requireSameTree(t, from, to)
		return stats.Read
	}
	const size, never = 300*blockSize + 10, 1<<63 - 1
	name := filepath.Join(from, "table")
	require.NoError(t, os.WriteFile(name, bytes.Repeat([]byte{1}, size), 0o600))
	awaitTick(t)
	require.EqualValues(t, size, read(never), "the first time")
	f, err := os.OpenFile(name, os.O_WRONLY, 0)
	require.NoError(t, err)
	defer f.Close()
	for _, at := range []int64{5 * blockSize, 400 * blockSize} {
		_, err := f.WriteAt([]byte{2}, at)
		require.NoError(t, err)
	}
	require.EqualValues(t, blockSize+1, read(never, [2]int64{5 * blockSize, 6 * blockSize}, [2]int64{400 * blockSize, 401 * blockSize}))
	require.NoError(t, unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, 290*blockSize+7, 3*blockSize))
	require.Less(t, read(290*blockSize+7), int64(size/2))
	require.NoError(t, os.WriteFile(name+".new", bytes.Repeat([]byte{3}, size), 0o600))
	require.NoError(t, os.Rename(name+".new", name))
	require.EqualValues(t, size, read(never), "another file has the name")
}

// The holes of a new file are not reported as written.
func TestANewFileWithAnOldNumberIsReadWhole(t *testing.T) {
	from, to := t.TempDir(), t.TempDir()
	name := filepath.Join(from, "table")
	require.NoError(t, os.WriteFile(name, noise(2*blockSize), 0o600))
	awaitTick(t)
	w, err := OpenWatch(from)
	require.NoError(t, err)
	defer w.Close()
	known, _ := shipWatched(t, w, to, Manifest{}, Hints{})
	require.NoError(t, os.Remove(name))
	f, err := os.Create(name)
	require.NoError(t, err)
	_, err = f.WriteAt(noise(blockSize), blockSize)
	require.NoError(t, errors.Join(err, f.Close()))
	reuseNumber(t, known, "table", from, "table")
	shipWatched(t, w, to, known, Hints{Written: func(uint64) ([][2]int64, int64) { return [][2]int64{{blockSize, 2 * blockSize}}, math.MaxInt64 }})
	requireSameTree(t, from, to)
}

func shipWatched(t *testing.T, w *Watch, to string, since Manifest, hints Hints) (Manifest, Stats) {
	t.Helper()
	var wire bytes.Buffer
	now, stats, err := w.Pack(t.Context(), &wire, since, hints)
	require.NoError(t, err)
	require.NoError(t, Apply(t.Context(), &wire, to))
	return now, stats
}

// reuseNumber simulates, on any file system, that a file in dir has reused the inode number of a known file.
func reuseNumber(t *testing.T, known Manifest, old, dir, name string) {
	t.Helper()
	var st unix.Stat_t
	require.NoError(t, unix.Lstat(filepath.Join(dir, name), &st))
	r := known.files[old]
	r.ino = st.Ino
	known.files[old] = r
}
