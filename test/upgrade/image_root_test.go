//go:build root

package upgrade

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/internal/inodes"
	"github.com/drover-mesh/drover/test/fixture"
)

func TestAVolumeOnAnImageOpens(t *testing.T) { fixture.Each(t, "image", checkVolumeImage) }

func checkVolumeImage(t *testing.T, volume string) {
	dir := filepath.Join(volume, "data")
	require.NoError(t, inodes.Mount(dir))
	t.Cleanup(func() { require.NoError(t, inodes.Unmount(dir)) })
	require.Equal(t, "written by the pod\n", string(read(t, dir, "note")))
	layout, err := inodes.LayoutOf(dir)
	require.NoError(t, err)
	require.Equal(t, inodes.Layout{Inodes: 1 << 24, Root: 70001}, layout)
}
