//go:build root

package upgrade

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/criu"
	"github.com/drover-mesh/drover/test/fixture"
	"github.com/drover-mesh/drover/volumes"
)

func TestVolumeStoreOpens(t *testing.T) { fixture.Each(t, "volumes", checkVolumeStore) }

func checkVolumeStore(t *testing.T, dir string) {
	store, err := volumes.OpenStore(dir)
	require.NoError(t, err)
	images, err := store.Images()
	require.NoError(t, err)
	require.Len(t, images, 2)
	for _, name := range []string{"example.org/greeter:3", "greeter:latest"} {
		image, err := store.Image(name)
		require.NoError(t, err)
		assert.EqualValues(t, "sha256:5bf486abdb1449c5cbfa6a15683e362a5b74699ca15fd01b228688ab386d0a97", image.Digest)
		assert.Equal(t, "linux/amd64", image.Platform)
		assert.Contains(t, string(image.Config), `"GREETING=hello"`)
	}

	layers := images[0].Layers
	require.Len(t, layers, 3)
	for _, layer := range layers {
		_, err := store.Verify(t.Context(), layer)
		assert.NoError(t, err)
	}

	_, err = store.Prepare(t.Context(), "u1", layers[:1])
	require.ErrorIs(t, err, volumes.ErrInUse, "the store has forgotten the layers of the pod")
	root, err := store.Mount(t.Context(), "u1", layers)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, store.Unmount("u1")) })
	assert.Equal(t, "written by the pod\n", string(read(t, root.Path, "tmp/note")))
	note, err := os.Stat(filepath.Join(root.Path, "tmp/note"))
	require.NoError(t, err)
	assert.EqualValues(t, 0o640, note.Mode())
	assert.EqualValues(t, 1000, note.Sys().(*syscall.Stat_t).Uid)
	assert.NoFileExists(t, filepath.Join(root.Path, "etc/greeting2"), "the pod had deleted it")
	assert.Len(t, read(t, root.Path, "etc/greeting"), 27, "it is in the lowest layer")
	assert.NoFileExists(t, filepath.Join(root.Path, "etc/removed"), "the second layer deletes it")
}

func TestMemoryVolumeOfAMoveUnpacks(t *testing.T) {
	fixture.Each(t, "mesh", func(t *testing.T, dir string) {
		images, volume := fixture.Find(t, dir, "moving/fra/run/drover/moves/*/images/main"), t.TempDir()
		require.NoError(t, criu.UnpackTmpfs(images, map[string]string{"/inputs": volume}, t.TempDir()))
		require.Equal(t, fixture.Read(t, dir, "fra/run/drover/pods/*/_volumes/_inputs/main.json"), read(t, volume, "main.json"))
	})
}
