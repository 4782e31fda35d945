//go:build root

package volumes

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/drover-mesh/drover/internal/inodes"
	"github.com/drover-mesh/drover/test/fixture"
)

// imageLike returns an empty directory on an image, for copies of another.
func imageLike(t *testing.T, other string) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "data")
	require.NoError(t, os.Mkdir(dir, 0o700))
	layout, err := inodes.LayoutOf(other)
	require.NoError(t, err)
	require.NoError(t, inodes.Ensure(t.Context(), dir, layout, Copy))
	t.Cleanup(func() { require.NoError(t, inodes.Unmount(dir)) })
	return dir
}

func requireSameInodes(t *testing.T, want, got string) {
	t.Helper()
	numbers := func(dir string) map[string]uint64 {
		all, err := Scan(t.Context(), dir)
		require.NoError(t, err)
		byName := map[string]uint64{}
		for name, r := range all.files {
			if !(&entry{mode: r.mode}).isDevice() {
				byName[name] = r.ino
			}
		}
		return byName
	}
	requireSameTree(t, want, got)
	require.Equal(t, numbers(want), numbers(got))
	require.Equal(t, birthsIn(t, want), birthsIn(t, got))
}

func birthsIn(t *testing.T, dir string) map[string]int64 {
	t.Helper()
	all, err := Scan(t.Context(), dir)
	require.NoError(t, err)
	byName := map[string]int64{}
	for name, r := range all.files {
		if !(&entry{mode: r.mode}).isDevice() {
			require.NotZero(t, r.born)
			byName[name] = r.born
		}
	}
	return byName
}

// The source is on an image too, where ext4 reuses each freed number at once. The replica is a plain directory, as on the node
// of a standby.
func TestInodeNumbersSurviveRandomChanges(t *testing.T) {
	m := newMutator(t, 1)
	m.root = imageLike(t, t.TempDir())
	to, replica := imageLike(t, m.root), t.TempDir()
	var known Manifest
	round := func() {
		var wire bytes.Buffer
		var err error
		known, _, err = Hints{KeepInodes: true, KeepBirths: true}.Pack(t.Context(), &wire, m.root, known)
		require.NoError(t, err)
		require.NoError(t, Apply(t.Context(), bytes.NewReader(wire.Bytes()), to))
		require.NoError(t, Apply(t.Context(), &wire, replica))
	}
	for range 8 {
		for range m.IntN(80) {
			m.change(t)
		}
		round()
		requireSameInodes(t, m.root, to)
	}

	var frozen atomic.Bool
	var group errgroup.Group
	group.Go(func() error {
		for !frozen.Load() {
			m.change(t)
		}
		return nil
	})
	for range 8 {
		round()
	}
	frozen.Store(true)
	require.NoError(t, group.Wait())
	round()
	requireSameInodes(t, m.root, to)

	require.NoError(t, Copy(t.Context(), replica, to))
	requireSameInodes(t, m.root, to)
}

// A node has cached files with the right content, but with each other's numbers.
func TestCachedFilesAreRenumbered(t *testing.T) {
	from := imageLike(t, t.TempDir())
	to := imageLike(t, from)
	shell(t, from, "mkdir d; echo a > a; echo b > d/b; ln a d/link; ln -s a s")
	shell(t, to, "echo b > b; mknod w c 0 0; ln w w2; echo a > a; mkdir d; mv b d; ln a d/link; ln -s a s")
	shell(t, from, "mknod w c 0 0; mknod w2 c 0 0")
	var wire bytes.Buffer
	_, _, err := Hints{KeepInodes: true, KeepBirths: true}.Pack(t.Context(), &wire, from, describeThere(t, to))
	require.NoError(t, err)
	require.NoError(t, Apply(t.Context(), &wire, to))
	requireSameInodes(t, from, to)
}

// A checkpoint stores such snapshots.
func TestFormatOfBirthTimes(t *testing.T) {
	fixture.Format(t, "births", func(dir string) error {
		from := imageLike(t, t.TempDir())
		shell(t, from, "touch write.lock")
		var wire bytes.Buffer
		_, _, err := Hints{KeepInodes: true, KeepBirths: true}.Pack(t.Context(), &wire, from, Manifest{})
		born := strconv.AppendInt(nil, birthsIn(t, from)["write.lock"], 10)
		return errors.Join(err, os.WriteFile(filepath.Join(dir, "snapshot"), wire.Bytes(), 0o600), os.WriteFile(filepath.Join(dir, "born"), born, 0o600))
	}, func(t *testing.T, dir string) {
		to := imageLike(t, t.TempDir())
		require.NoError(t, Apply(t.Context(), bytes.NewReader(fixture.Read(t, dir, "snapshot")), to))
		require.Equal(t, string(fixture.Read(t, dir, "born")), strconv.FormatInt(birthsIn(t, to)["write.lock"], 10))
	})
}
