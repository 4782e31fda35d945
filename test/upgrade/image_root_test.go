//go:build root

package upgrade

import (
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/internal/inodes"
)

func TestAVolumeOnAnImageOpens(t *testing.T) {
	volume := t.TempDir()
	out, err := exec.CommandContext(t.Context(), "tar", "--extract", "-C", volume, "-f", "testdata/05f0e05/image.tar.gz").CombinedOutput()
	require.NoError(t, err, "%s", out)
	dir := filepath.Join(volume, "data")
	require.NoError(t, inodes.Mount(dir))
	t.Cleanup(func() { require.NoError(t, inodes.Unmount(dir)) })
	require.Equal(t, "written by the pod\n", string(read(t, dir, "note")))
	layout, err := inodes.LayoutOf(dir)
	require.NoError(t, err)
	require.Equal(t, inodes.Layout{Inodes: 1 << 24, Root: 70001}, layout)
}
