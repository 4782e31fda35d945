//go:build root

package agent

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/state"
)

// mountDisk gives a directory a file system of its own, of so many bytes.
func mountDisk(t *testing.T, dir string, size int64) {
	t.Helper()
	require.NoError(t, os.MkdirAll(dir, 0o700))
	require.NoError(t, unix.Mount("disk", dir, "tmpfs", 0, fmt.Sprint("size=", size)))
	t.Cleanup(func() { require.NoError(t, unix.Unmount(dir, 0)) })
}

func TestAGenerationLeavesRoomToThePod(t *testing.T) {
	dir := t.TempDir()
	mountDisk(t, dir, checkpoint.Spare+lookAfter)
	changes := func(bytes int64) func(context.Context, io.Writer) error {
		return func(_ context.Context, w io.Writer) error {
			_, err := io.CopyN(w, rand.NewChaCha8([32]byte{}), bytes)
			return err
		}
	}
	require.NoError(t, packTo(t.Context(), filepath.Join(dir, "0"), changes(1<<20)))
	require.ErrorContains(t, packTo(t.Context(), filepath.Join(dir, "1"), changes(4*lookAfter)), "1024 stay free for others")
	free, err := freeBytes(dir)
	require.NoError(t, err)
	require.GreaterOrEqual(t, free, int64(checkpoint.Spare-lookAfter))
}

// What has changed of a pod's files may be little when it is packed, and much when it is applied.
func TestARenewalLeavesRoomOnTheOtherNode(t *testing.T) {
	const mib = 1 << 20
	h := filesHost(t, "fra")
	mountDisk(t, h.replicas.dir, checkpoint.Spare+16*mib)
	for _, file := range []string{"u-db/data/table", "u-db/memory/first/0.whole"} {
		path := filepath.Join(h.replicas.dir, file)
		require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
		require.NoError(t, os.WriteFile(path, make([]byte, 4*mib), 0o600))
	}
	require.NoError(t, os.MkdirAll(h.kept.dir, 0o700))
	admit := func(files int64) error {
		return h.replicas.admit(t.Context(), checkpoint.Checkpoint{
			Name: "two", Since: "one", Pod: state.Pod{Name: "db", UID: "u-db"}, Files: []checkpoint.File{{Size: mib}},
			Needs: fmt.Appendf(nil, `{"upper_bytes": %d}`, files),
		})
	}
	require.NoError(t, admit(10*mib))
	require.ErrorContains(t, admit(12*mib), "1024 stay free for others")
}
