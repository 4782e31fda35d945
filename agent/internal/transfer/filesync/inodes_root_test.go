//go:build root

package filesync

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/agenttest/nodetest"
	"github.com/drover-mesh/drover/agent/internal/driver/fileid"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/sys/disk"
	"github.com/drover-mesh/drover/internal/inodes"
	"github.com/drover-mesh/drover/state"
)

// A pod opens its first database after the first generation.
func TestInodeNumbersAreKeptFromALaterGeneration(t *testing.T) {
	p := state.Pod{Name: "db", UID: "u-late", Manifest: []byte(`{"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "db"}, "spec": {
		"containers": [{"name": "db", "image": "db"}], "volumes": [{"name": "data", "emptyDir": {}}]}}`)}
	ams, fra, nyc := nodetest.New(t, "ams"), nodetest.New(t, "fra"), nodetest.New(t, "nyc")
	t.Cleanup(func() { require.NoError(t, fra.Driver.RemoveDirs(p)) })
	dir := func(n *nodetest.Node) string { return n.Node.StatePath(node.EmptyDirs, "u-late/data/data") }
	numbers := func(n *nodetest.Node) (all []uint64) {
		for i := range manyFiles {
			info, err := os.Stat(filepath.Join(dir(n), fmt.Sprint(i)))
			require.NoError(t, err)
			all = append(all, info.Sys().(*syscall.Stat_t).Ino)
		}
		return all
	}
	_, err := ams.Driver.MakeDirs(p)
	require.NoError(t, err)
	for i := range manyFiles {
		require.NoError(t, os.WriteFile(filepath.Join(dir(ams), fmt.Sprint(i)), []byte("old"), 0o600))
	}
	packer := syncer(ams).NewPacker(p)
	require.NoError(t, packer.Watch(slog.LevelDebug))
	defer packer.Close()
	var first, second bytes.Buffer
	require.NoError(t, packer.PackFrozen(t.Context(), &first))
	packer.Last["volume/data"].Trust() // as if the files were old
	packer.policy = fileid.Keep
	require.NoError(t, packer.PackFrozen(t.Context(), &second))
	apply := func(n *nodetest.Node) {
		for _, generation := range [][]byte{first.Bytes(), second.Bytes()} {
			require.NoError(t, syncer(n).Apply(t.Context(), p, bytes.NewReader(generation)))
		}
	}

	apply(fra)
	require.Equal(t, numbers(ams), numbers(fra))

	t.Setenv("PATH", t.TempDir()) // a host without mkfs.ext4
	apply(nyc)
	require.False(t, inodes.OnImage(dir(nyc)))
	require.Len(t, numbers(nyc), manyFiles)
}

// An image accepts writes although the disk under it is full.
func TestAFullDiskUnderAnImageFailsBeforeThePodRuns(t *testing.T) {
	p := state.Pod{Name: "db", UID: "u-full", Manifest: []byte(`{"apiVersion": "v1", "kind": "Pod",
		"metadata": {"name": "db", "annotations": {"storage.drover.dev/file-identity": "keep"}},
		"spec": {"containers": [{"name": "db", "image": "db"}], "volumes": [{"name": "data", "emptyDir": {}}]}}`)}
	ams := nodetest.New(t, "ams")
	_, err := ams.Driver.MakeDirs(p)
	require.NoError(t, err)
	packer := syncer(ams).NewPacker(p)
	var first, second bytes.Buffer
	require.NoError(t, packer.PackFrozen(t.Context(), &first))
	require.NoError(t, os.WriteFile(ams.Node.StatePath(node.EmptyDirs, "u-full/data/data/table"), bytes.Repeat([]byte{1}, 1<<20), 0o600))
	require.NoError(t, packer.PackFrozen(t.Context(), &second))

	for _, kind := range []string{"restore", "move"} {
		t.Run(kind, func(t *testing.T) {
			fra := nodetest.New(t, "fra")
			under := fra.Node.StatePath(node.EmptyDirs)
			require.NoError(t, os.MkdirAll(under, 0o700))
			require.NoError(t, syscall.Mount("disk", under, "tmpfs", 0, "size=160m"))
			t.Cleanup(func() { require.NoError(t, syscall.Unmount(under, syscall.MNT_DETACH)) }) // the loop device lets go of it later
			t.Cleanup(func() { require.NoError(t, fra.Driver.RemoveDirs(p)) })
			require.NoError(t, syncer(fra).Apply(t.Context(), p, bytes.NewReader(first.Bytes())))
			require.ErrorIs(t, os.WriteFile(filepath.Join(under, "filler"), make([]byte, 160<<20), 0o600), syscall.ENOSPC)
			var err error
			if kind == "move" {
				_, err = syncer(fra).ApplyWithinLimit(t.Context(), p, bytes.NewReader(second.Bytes()))
			} else {
				err = syncer(fra).Apply(t.Context(), p, bytes.NewReader(second.Bytes()))
			}
			require.Error(t, err)
		})
	}
}

// The last generation is larger than the step between two checks for space, and the disk has less than ample space.
func TestThePauseDoesNotSyncAnImage(t *testing.T) {
	const size = 3 * disk.CheckEvery
	p := state.Pod{Name: "db", UID: "u-pause", Manifest: []byte(`{"apiVersion": "v1", "kind": "Pod",
		"metadata": {"name": "db", "annotations": {"storage.drover.dev/file-identity": "keep"}},
		"spec": {"containers": [{"name": "db", "image": "db"}], "volumes": [{"name": "data", "emptyDir": {}}]}}`)}
	ams := nodetest.New(t, "ams")
	_, err := ams.Driver.MakeDirs(p)
	require.NoError(t, err)
	table := ams.Node.StatePath(node.EmptyDirs, "u-pause/data/data/table")
	require.NoError(t, os.WriteFile(table, []byte("head"), 0o600))
	packer, dumped := syncer(ams).NewPacker(p), make(chan struct{})
	close(dumped)
	var first, last bytes.Buffer
	require.NoError(t, packer.PackFrozen(t.Context(), &first))
	require.NoError(t, os.WriteFile(table, bytes.Repeat([]byte{1}, size), 0o600))
	require.NoError(t, packer.PackLast(t.Context(), &last, dumped))

	// apply returns how much the image has not written after the last generation, on a disk with that much room.
	apply := func(room int64) (int64, error) {
		fra := nodetest.New(t, "fra")
		under := fra.Node.StatePath(node.EmptyDirs)
		require.NoError(t, os.MkdirAll(under, 0o700))
		require.NoError(t, syscall.Mount("disk", under, "tmpfs", 0, "size=512m"))
		defer func() {
			require.NoError(t, errors.Join(fra.Driver.RemoveDirs(p), syscall.Unmount(under, syscall.MNT_DETACH)))
		}()
		require.NoError(t, syncer(fra).Apply(t.Context(), p, bytes.NewReader(first.Bytes())))
		free, err := disk.Free(under)
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(filepath.Join(under, "filler"), make([]byte, free-room), 0o600))
		if _, err := syncer(fra).ApplyWithinLimit(t.Context(), p, bytes.NewReader(last.Bytes())); err != nil {
			return 0, err
		}
		return inodes.Unwritten(filepath.Join(under, "u-pause/data/data"))
	}

	var unwritten int64
	for try := 0; try < 5 && unwritten < size-disk.CheckEvery/2; try++ { // a kernel that is short of memory writes by itself
		unwritten, err = apply(400 << 20)
		require.NoError(t, err)
	}
	require.GreaterOrEqual(t, unwritten, int64(size-disk.CheckEvery/2))

	_, err = apply(disk.Reserve + size)
	require.ErrorContains(t, err, "disk is almost full")
}
