//go:build root

package volumes

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

func TestACopySharesBlocksWhereItCan(t *testing.T) {
	needRoot(t)
	image, disk := filepath.Join(t.TempDir(), "disk"), t.TempDir()
	for _, command := range [][]string{{"truncate", "-s", "300M", image}, {"mkfs.xfs", "-q", "-m", "reflink=1", image}, {"mount", "-o", "loop", image, disk}} {
		out, err := exec.CommandContext(t.Context(), command[0], command[1:]...).CombinedOutput()
		require.NoError(t, err, "%s: this takes xfsprogs", out)
	}
	t.Cleanup(func() { require.NoError(t, unix.Unmount(disk, unix.MNT_DETACH)) })
	free := func() int64 {
		var fs unix.Statfs_t
		require.NoError(t, SyncFS(disk))
		require.NoError(t, unix.Statfs(disk, &fs))
		return int64(fs.Bfree) * fs.Bsize
	}
	const size = 8 << 20
	from, to := filepath.Join(disk, "from"), filepath.Join(disk, "to")
	shell(t, disk, "mkdir from to")
	require.NoError(t, os.WriteFile(filepath.Join(from, "table"), noise(size+100), 0o600))
	before := free()
	require.NoError(t, Copy(t.Context(), from, to))
	requireSameTree(t, from, to)
	require.Less(t, before-free(), int64(size/8))

	elsewhere := smallDisk(t, "")
	require.NoError(t, Copy(t.Context(), from, elsewhere))
	requireSameTree(t, from, elsewhere)
	require.ErrorIs(t, Copy(t.Context(), from, smallDisk(t, "size=1m")), ErrFull)
}
