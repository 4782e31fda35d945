//go:build hosts

// These tests run on the guests of test/hosts, because containers and many CI virtual machines may not trace their kernel.

package writes

import (
	"bytes"
	"errors"
	"math"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// disk mounts a new file system and records its changes.
func disk(t *testing.T, kind string) (string, *Log) {
	t.Helper()
	image, dir := filepath.Join(t.TempDir(), "disk"), t.TempDir()
	for _, command := range [][]string{{"truncate", "-s", "600M", image}, {"mkfs." + kind, "-q", image}, {"mount", "-o", "loop", image, dir}} {
		out, err := exec.CommandContext(t.Context(), command[0], command[1:]...).CombinedOutput()
		require.NoError(t, err, "%s: this takes root, e2fsprogs and xfsprogs", out)
	}
	t.Cleanup(func() { require.NoError(t, unix.Unmount(dir, unix.MNT_DETACH)) })
	l, err := Open(dir)
	require.NoError(t, err, "this takes CONFIG_DEBUG_INFO_BTF and CONFIG_DYNAMIC_FTRACE")
	t.Cleanup(func() { require.NoError(t, l.Close()) })
	return dir, l
}

func inodeOf(t *testing.T, name string) uint64 {
	t.Helper()
	var st unix.Stat_t
	require.NoError(t, unix.Stat(name, &st))
	return st.Ino
}

// ways returns the ways to change a file at a block-aligned offset, with content that is also in the file other.
func ways(name string, other int, content []byte) map[string]func(fd int, at int64) error {
	write := func(flags int, part []byte, off int64) func(int, int64) error {
		return func(fd int, at int64) error {
			_, set := unix.FcntlInt(uintptr(fd), unix.F_SETFL, flags)
			_, err := unix.Pwrite(fd, part, at+off)
			return errors.Join(set, err)
		}
	}
	allocate := func(mode uint32) func(int, int64) error {
		return func(fd int, at int64) error { return unix.Fallocate(fd, mode, at, block) }
	}
	return map[string]func(int, int64) error{
		"write": write(0, content[7:], 100), "append": write(unix.O_APPEND, content, 0), "direct": write(unix.O_DIRECT, content, 0),
		"punch": allocate(unix.FALLOC_FL_PUNCH_HOLE | unix.FALLOC_FL_KEEP_SIZE), "zero": allocate(unix.FALLOC_FL_ZERO_RANGE),
		"collapse": allocate(unix.FALLOC_FL_COLLAPSE_RANGE), "insert": allocate(unix.FALLOC_FL_INSERT_RANGE),
		"truncate": func(fd int, at int64) error { return errors.Join(os.Truncate(name, at), unix.Ftruncate(fd, 64*block)) },
		"copy, or clone": func(fd int, at int64) error {
			_, err := unix.CopyFileRange(other, new(int64), fd, &at, len(content), 0)
			return err
		},
		"splice": func(fd int, _ int64) error {
			_, err := unix.Sendfile(fd, other, new(int64), len(content))
			return err
		},
	}
}

// requireNoted fails if a changed byte of a file was not reported.
func requireNoted(t *testing.T, c Changes, name string, before []byte, how string) {
	t.Helper()
	now, err := os.ReadFile(name)
	require.NoError(t, err)
	size := int64(len(now))
	mended := make([]byte, size)
	copy(mended, before)
	ranges, rest := c.Of(inodeOf(t, name))
	for _, r := range append(ranges, [2]int64{rest, size}) {
		copy(mended[min(r[0], size):], now[min(r[0], size):min(r[1], size)])
	}
	require.False(t, bytes.Equal(before, now), "%s has changed nothing", how)
	require.True(t, bytes.Equal(mended, now), "%s is noted as %v and all from %d on", how, ranges, rest)
}

func TestEveryWayToChangeAFileIsNoted(t *testing.T) {
	for _, kind := range []string{"ext4", "xfs"} {
		t.Run(kind, func(t *testing.T) {
			dir, l := disk(t, kind)
			name, before, random := filepath.Join(dir, "table"), make([]byte, 200*block), rand.NewChaCha8([32]byte{})
			content, err := unix.Mmap(-1, 0, 2*block, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS) // aligned
			require.NoError(t, err)
			_, _ = random.Read(content)
			_, _ = random.Read(before)
			require.NoError(t, os.WriteFile(name+".other", content, 0o600))
			other, err := os.Open(name + ".other")
			require.NoError(t, err)
			defer other.Close()
			for how, change := range ways(name, int(other.Fd()), content) {
				require.NoError(t, os.WriteFile(name, before, 0o600))
				fd, err := unix.Open(name, unix.O_RDWR|unix.O_CLOEXEC, 0)
				require.NoError(t, err)
				l.Take()
				require.NoError(t, errors.Join(change(fd, 63*block), unix.Close(fd)), how)
				requireNoted(t, l.Take(), name, before, how)
			}
			inode := inodeOf(t, name)
			ranges, rest := l.Take().Of(inode)
			require.True(t, ranges == nil && rest == math.MaxInt64, "nothing has happened")
			require.NoError(t, os.Remove(name))
			_, rest = l.Take().Of(inode)
			require.Zero(t, rest, "the next file of that number is another one")
			storesAreNoted(t, l, name, before)
		})
	}
}

func storesAreNoted(t *testing.T, l *Log, name string, before []byte) {
	t.Helper()
	require.NoError(t, os.WriteFile(name, before, 0o600))
	f, err := os.OpenFile(name, os.O_RDWR, 0)
	require.NoError(t, err)
	defer f.Close()
	mapped, err := unix.Mmap(int(f.Fd()), 0, block, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	require.NoError(t, err)
	l.Take()
	for range 2 { // the second one without a fault
		mapped[0]++
		requireNoted(t, l.Take(), name, before, "a store")
	}
	require.NoError(t, unix.Munmap(mapped))
}

func TestNothingIsKnownWhenEventsWereLost(t *testing.T) {
	dir, l := disk(t, "ext4")
	f, err := os.Create(filepath.Join(dir, "log"))
	require.NoError(t, err)
	defer f.Close()
	l.mu.Lock()
	for range ringSize / eventSize {
		_, _ = f.WriteAt([]byte{1}, 0)
	}
	l.mu.Unlock()
	for _, want := range []int64{0, 0, math.MaxInt64} {
		_, rest := l.Take().Of(math.MaxUint32)
		require.Equal(t, want, rest)
	}
}
