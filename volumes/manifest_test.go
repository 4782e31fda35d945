package volumes

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// describeThere describes a directory, then encodes and decodes the description.
func describeThere(t testing.TB, dir string) Manifest {
	t.Helper()
	there, err := Describe(t.Context(), dir)
	require.NoError(t, err)
	var wire bytes.Buffer
	require.NoError(t, there.Write(&wire))
	known, err := ReadManifest(&wire)
	require.NoError(t, err)
	return known
}

// TestFilesThatAreThereAreNotShipped: two copies of a tree have both changed since they were equal.
func TestFilesThatAreThereAreNotShipped(t *testing.T) {
	seeds := uint64(8)
	if testing.Short() {
		seeds = 2
	}
	for seed := range seeds {
		m := newMutator(t, seed)
		require.NoError(t, os.Mkdir(m.root, 0o755))
		to := filepath.Join(t.TempDir(), "upper")
		require.NoError(t, os.Mkdir(to, 0o755))
		var known Manifest
		for range 3 {
			for range 40 {
				m.change(t)
			}
			ship(t, m.root, to, known, nil)
			there := *m
			there.root = to
			for range 20 {
				there.change(t)
			}
			known = describeThere(t, to)
			known, _ = ship(t, m.root, to, known, nil)
			requireSameTree(t, m.root, to)
		}
	}
}

func TestNothingIsShippedToWhoHasItAll(t *testing.T) {
	from, to := t.TempDir(), t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(from, "large"), noise(3<<20), 0o644))
	require.NoError(t, os.Link(filepath.Join(from, "large"), filepath.Join(from, "alias")))
	require.NoError(t, os.Symlink("large", filepath.Join(from, "link")))
	ship(t, from, to, Manifest{}, nil)
	_, stats := ship(t, from, to, describeThere(t, to), nil)
	require.Equal(t, 4, stats.Compared)
	require.Zero(t, stats.Shipped)
	require.Less(t, stats.Bytes, int64(200))
	requireSameTree(t, from, to)
}

func TestFilesWhoseSumsTakeTooMuchMemoryCrossAgain(t *testing.T) {
	from, to := t.TempDir(), t.TempDir()
	furnish(t, from)
	ship(t, from, to, Manifest{}, nil)
	there, err := Describe(t.Context(), to)
	require.NoError(t, err)
	var wire bytes.Buffer
	require.NoError(t, there.Write(&wire))
	known, err := readManifest(&wire, 6*furnitureSize/blockSize*int64(len(hole))) // for all but the two in tmp, which come last
	require.NoError(t, err)
	shell(t, from, "rm tmp/data")
	_, stats := ship(t, from, to, known, nil)
	requireSameTree(t, from, to)
	require.InDelta(t, furnitureSize, stats.Bytes, blockSize)
}

func FuzzReadManifest(f *testing.F) {
	dir := f.TempDir()
	require.NoError(f, os.WriteFile(filepath.Join(dir, "a"), noise(10_000), 0o644))
	m, err := Describe(f.Context(), dir)
	require.NoError(f, err)
	var wire bytes.Buffer
	require.NoError(f, m.Write(&wire))
	f.Add(wire.Bytes())
	f.Fuzz(func(t *testing.T, b []byte) {
		m, err := ReadManifest(bytes.NewReader(b))
		if err != nil {
			return
		}
		var again bytes.Buffer
		require.NoError(t, m.Write(&again))
		_, err = ReadManifest(&again)
		require.NoError(t, err)
	})
}
