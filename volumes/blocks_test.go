package volumes

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// TestOnlyChangedBlocksAreShipped changes a large file as programs do. Each change is a round of its own.
func TestOnlyChangedBlocksAreShipped(t *testing.T) {
	const size = 4 << 20
	from, to := t.TempDir(), t.TempDir()
	name := filepath.Join(from, "table")
	require.NoError(t, os.WriteFile(name, noise(size), 0o644))
	f, err := os.OpenFile(name, os.O_RDWR, 0)
	require.NoError(t, err)
	defer f.Close()
	known, stats := ship(t, from, to, Manifest{}, nil)
	require.Greater(t, stats.Bytes, int64(size))
	const overhead = 1 << 10 // frames, and the directory
	for _, step := range []struct {
		what   string
		change func() error
		most   int64 // blocks that may be sent
	}{
		{"nothing", func() error { return nil }, 0},
		{"its time", func() error { return os.Chmod(name, 0o600) }, 0},
		{"a page", func() error { _, err := f.WriteAt(noise(blockSize), 5*blockSize); return err }, 1},
		{"a byte in each of two blocks", func() error { _, err := f.WriteAt([]byte("xy"), 9*blockSize-1); return err }, 2},
		{"the same again", func() error { _, err := f.WriteAt([]byte("xy"), 9*blockSize-1); return err }, 0},
		{"it grows within a block", func() error { _, err := f.WriteAt([]byte("tail"), size); return err }, 1},
		{"it grows by a hole", func() error { return f.Truncate(2*size + 100) }, 1},
		{"a hole is filled", func() error { _, err := f.WriteAt([]byte("x"), size+size/2); return err }, 1},
		{"content becomes a hole", func() error {
			return unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, size/4, size/4)
		}, 0},
		{"it shrinks within a block", func() error { return f.Truncate(size/8 + 100) }, 1},
		{"it has another name", func() error { return os.Link(name, filepath.Join(from, "alias")) }, 0},
		{"a page, under both names", func() error { _, err := f.WriteAt([]byte("new"), 0); return err }, 1},
		{"the first name goes", func() error { return os.Remove(name) }, 0},
	} {
		require.NoError(t, step.change(), step.what)
		known, stats = ship(t, from, to, known, nil)
		require.LessOrEqual(t, stats.Bytes, step.most*blockSize+overhead, step.what)
		requireSameTree(t, from, to)
	}
}

// TestNamesThatPartAreShippedApart: two hard links to one file at the receiver have become separate files.
func TestNamesThatPartAreShippedApart(t *testing.T) {
	from, to := t.TempDir(), t.TempDir()
	a, b := filepath.Join(from, "a"), filepath.Join(from, "b")
	require.NoError(t, os.WriteFile(a, noise(100_000), 0o644))
	require.NoError(t, os.Link(a, b))
	known, _ := ship(t, from, to, Manifest{}, nil)
	require.NoError(t, os.Remove(b))
	require.NoError(t, os.WriteFile(b, noise(90_000), 0o644))
	require.NoError(t, os.WriteFile(a, []byte("changed"), 0o644))
	known, _ = ship(t, from, to, known, nil)
	requireSameTree(t, from, to)
	require.NoError(t, os.Rename(a, b))
	ship(t, from, to, known, nil)
	requireSameTree(t, from, to)
}

// TestWhatHasAnotherNameIsNotSentAgain: databases recycle old files under new names, and logs are rotated.
func TestWhatHasAnotherNameIsNotSentAgain(t *testing.T) {
	from, to := t.TempDir(), t.TempDir()
	for _, dir := range []string{"log", "old"} {
		require.NoError(t, os.Mkdir(filepath.Join(from, dir), 0o755))
	}
	for _, name := range []string{"log/1", "log/2", "old/3"} {
		require.NoError(t, os.WriteFile(filepath.Join(from, name), noise(1<<20), 0o644))
	}
	known, _ := ship(t, from, to, Manifest{}, nil)
	for name, now := range map[string]string{"log/1": "log/4", "log/2": "old/5", "old/3": "6"} {
		require.NoError(t, os.Rename(filepath.Join(from, name), filepath.Join(from, now)))
	}
	require.NoError(t, os.Remove(filepath.Join(from, "log/4")))
	require.NoError(t, os.WriteFile(filepath.Join(from, "log/4"), noise(1000), 0o600))
	f, err := os.OpenFile(filepath.Join(from, "6"), os.O_WRONLY, 0)
	require.NoError(t, err)
	_, err = f.WriteAt(noise(blockSize), 3*blockSize)
	require.NoError(t, errors.Join(err, f.Close()))
	known, stats := ship(t, from, to, known, nil)
	requireSameTree(t, from, to)
	require.Less(t, stats.Bytes, int64(4*blockSize))

	require.NoError(t, os.RemoveAll(filepath.Join(from, "old")))
	ship(t, from, to, known, nil)
	requireSameTree(t, from, to)
}

// TestAFileThatIsCutWhileItIsReadGoesOnFromThere: the receiver's copy then matches neither the old nor the new version.
func TestAFileThatIsCutWhileItIsReadGoesOnFromThere(t *testing.T) {
	from, to := t.TempDir(), t.TempDir()
	name := filepath.Join(from, "f")
	content := noise(3 * blockSize / 2)
	require.NoError(t, os.WriteFile(name, content, 0o644))
	known, _ := ship(t, from, to, Manifest{}, nil)

	// The file is shorter when it is opened, empty when it is read, and finally restored.
	require.NoError(t, os.Truncate(name, blockSize/2))
	tree, err := openTree(from)
	require.NoError(t, err)
	defer tree.close()
	frames, err := newFrameWriter(io.Discard)
	require.NoError(t, err)
	p := &packer{tree: tree, ctx: t.Context(), out: frames, has: known.has}
	had := known.has.files["f"]
	has := had.resized(blockSize / 2)
	require.NoError(t, os.Truncate(name, 0))
	f, err := os.Open(name)
	require.NoError(t, err)
	defer f.Close()
	_, err = p.shipRange(f, &has, 0, blockSize/2)
	require.NoError(t, err)
	require.Equal(t, []blockSum{unknown}, has.pieces[0].sums)
	again := has.resized(int64(len(content)))
	require.Equal(t, []blockSum{unknown, hole}, again.pieces[0].sums)
}

func noise(n int) []byte {
	b := make([]byte, n)
	x := uint32(1)
	for i := range b {
		x ^= x << 13
		x ^= x >> 17
		x ^= x << 5
		b[i] = byte(x)
	}
	return b
}
