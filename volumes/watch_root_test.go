//go:build root

package volumes

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// watched is a directory with a few hundred files and its copy, on a file system that nothing else writes to.
type watched struct {
	*Watch
	t        *testing.T
	from, to string
	known    Manifest
}

const crowd = 200

func newWatched(t *testing.T) *watched {
	t.Helper()
	w := &watched{t: t, from: t.TempDir(), to: t.TempDir()}
	require.NoError(t, unix.Mount("tmpfs", w.from, "tmpfs", 0, ""))
	t.Cleanup(func() { require.NoError(t, unix.Unmount(w.from, unix.MNT_DETACH)) })
	for i := range crowd {
		require.NoError(t, os.MkdirAll(w.at(fmt.Sprint(i/10)), 0o755))
		w.write(fmt.Sprint(i/10, "/", i%10))
	}
	var err error
	w.Watch, err = OpenWatch(w.from)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, w.Close()) })
	awaitTick(t)
	w.ship(nil)
	return w
}

func (w *watched) at(name string) string { return filepath.Join(w.from, name) }

func (w *watched) write(name string) {
	require.NoError(w.t, os.WriteFile(w.at(name), []byte("written as "+name), 0o644))
}

// ship runs a round and reports whether it skipped the untouched files.
func (w *watched) ship(open Inodes) (narrow bool) {
	if open == nil {
		open = Inodes{}
	}
	var wire bytes.Buffer
	now, stats, err := w.Pack(w.t.Context(), &wire, w.known, Hints{Open: open})
	require.NoError(w.t, err)
	require.NoError(w.t, Apply(w.t.Context(), &wire, w.to))
	require.Len(w.t, now.order, len(now.files))
	w.known = now
	return stats.Scanned < now.Files()-crowd/2
}

func TestAWatchLooksOnlyAtWhatWasTouched(t *testing.T) {
	w := newWatched(t)
	round := func(narrow bool, open Inodes, what string) {
		awaitTick(t) // so that the next round can't rely on files marked unsure
		require.Equal(t, narrow, w.ship(open), what)
		requireSameTree(t, w.from, w.to)
	}
	round(true, nil, "nothing")
	w.write("1/new")
	require.NoError(t, os.Rename(w.at("1/new"), w.at("2/0")))
	require.NoError(t, os.MkdirAll(w.at("3/a/b"), 0o700))
	require.NoError(t, os.Remove(w.at("4/4")))
	round(true, nil, "names come and go")

	require.NoError(t, os.Link(w.at("5/5"), w.at("6/other")))
	w.write("6/other")
	require.NoError(t, os.Remove(w.at("6/other")))
	round(true, nil, "a write by a name that is gone")

	f, err := os.OpenFile(w.at("7/7"), os.O_RDWR, 0)
	require.NoError(t, err)
	mapped, err := unix.Mmap(int(f.Fd()), 0, 4, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	require.NoError(t, err)
	require.NoError(t, f.Close())
	mapped[0] = 'x'
	round(true, Inodes{w.known.files["7/7"].ino: true}, "a store through a mapping")
	require.NoError(t, unix.Madvise(mapped, unix.MADV_DONTNEED)) // make the next store fault, as a sync on a disk would
	mapped[1] = 'y'
	require.NoError(t, unix.Munmap(mapped))
	round(true, nil, "a store through a mapping that is gone")

	require.NoError(t, os.Rename(w.at("8"), w.at("9/moved")))
	round(false, nil, "a directory has another name")

	text, err := os.ReadFile("/proc/sys/fs/fanotify/max_queued_events")
	require.NoError(t, err)
	space, err := strconv.Atoi(strings.TrimSpace(string(text)))
	require.NoError(t, err)
	for range space {
		w.write("flood")
		require.NoError(t, os.Remove(w.at("flood")))
	}
	_, complete := w.drain()
	require.False(t, complete, "the queue was too short")
}

func TestAWatchSendsOnlyTheNameOfWhatWasRenamed(t *testing.T) {
	for name, script := range renames() {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newWatched(t)
			furnish(t, w.from)
			awaitTick(t)
			w.ship(nil)
			shell(t, w.from, script)
			for range 2 {
				var stats Stats
				w.known, stats = shipWatched(t, w.Watch, w.to, w.known, Hints{Open: Inodes{}})
				requireSameTree(t, w.from, w.to)
				require.Less(t, stats.Bytes, int64(blockSize))
				if strings.Contains(name, "rotated") {
					require.Less(t, stats.Scanned, crowd/2)
				}
			}
		})
	}
}

func TestWhatIsTrustedIsNotReadAgain(t *testing.T) {
	w := newWatched(t)
	w.write("1/1")
	w.ship(nil)
	w.known.Doubt(time.Time{})
	w.known.Trust()
	_, stats, err := w.Pack(t.Context(), io.Discard, w.known, Hints{Open: Inodes{}})
	require.NoError(t, err)
	require.Zero(t, stats.Read)
}

func TestAFileIsInDoubtOnlyUntilItWasClosed(t *testing.T) {
	w := newWatched(t)
	awaitTick(t)
	begun := time.Now()
	f, err := os.OpenFile(w.at("1/1"), os.O_RDWR, 0)
	require.NoError(t, err)
	mapped, err := unix.Mmap(int(f.Fd()), 0, 4, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	require.NoError(t, err)
	require.NoError(t, f.Close())
	open := Inodes{w.known.files["1/1"].ino: true}
	mapped[0] = 'x'
	awaitTick(t)
	w.ship(open)

	mapped[0] = 'y' // like a write in progress, this updates no timestamp
	w.known.Doubt(begun)
	w.ship(open)
	requireSameTree(t, w.from, w.to)

	mapped[0] = 'z'
	w.known.Doubt(begun)
	w.ship(nil) // the mappings of an exiting process are not visible
	require.NoError(t, unix.Munmap(mapped))
	w.ship(nil)
	requireSameTree(t, w.from, w.to)

	w.known.Doubt(begun)
	_, stats, err := w.Pack(t.Context(), io.Discard, w.known, Hints{Open: Inodes{}})
	require.NoError(t, err)
	require.Zero(t, stats.Read)
}

func TestAWatchTrustsOnlyItsOwnLastRound(t *testing.T) {
	w := newWatched(t)
	require.NoError(t, os.Truncate(w.at("1/1"), 1))
	_, _, err := w.Pack(t.Context(), io.Discard, Manifest{}, Hints{}) // takes the event
	require.NoError(t, err)
	require.False(t, w.ship(nil))
	requireSameTree(t, w.from, w.to)
}

func TestWatchedRoundsOfRandomChangesMakeTreesEqual(t *testing.T) {
	for seed := range uint64(2) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			w, m := newWatched(t), newMutator(t, seed)
			m.root = w.at("changes")
			require.NoError(t, os.Mkdir(m.root, 0o755))
			narrow := 0
			for range 25 {
				var pod sync.WaitGroup
				pod.Go(func() {
					for range m.IntN(16) {
						m.change(t)
					}
				})
				w.ship(nil)
				pod.Wait()
				awaitTick(t)
				if w.ship(nil) {
					narrow++
				}
				requireSameTree(t, w.from, w.to)
			}
			require.Greater(t, narrow, 5)
		})
	}
}
