package volumes

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/state"
)

// exporter exports layers from another store.
func exporter(from *Store) Exporter {
	return func(ctx context.Context, layer state.Digest) (io.ReadCloser, error) {
		var blob bytes.Buffer
		err := from.Export(ctx, layer, &blob)
		return io.NopCloser(&blob), err
	}
}

func nobody(context.Context, state.Digest) (io.ReadCloser, error) {
	return nil, errors.New("it is off")
}

// damages are kinds of disk corruption, keyed by Verify's message. Only damage to the unpacked files can be repaired without
// another node.
var damages = map[string]struct {
	files bool
	do    func(t *testing.T, s *Store, layer state.Digest)
}{
	"corrupt: usr/bin/tool has another content": {true, func(t *testing.T, s *Store, layer state.Digest) {
		require.NoError(t, os.WriteFile(filepath.Join(s.layerPath(layer), "usr/bin/tool"), []byte("toil"), 0o600))
	}},
	"corrupt: etc/passwd has another content": {true, func(t *testing.T, s *Store, layer state.Digest) {
		require.NoError(t, os.Truncate(filepath.Join(s.layerPath(layer), "etc/passwd"), 3))
	}},
	"corrupt: bin leads elsewhere": {true, func(t *testing.T, s *Store, layer state.Digest) {
		at := filepath.Join(s.layerPath(layer), "bin")
		require.NoError(t, errors.Join(os.Remove(at), os.Symlink("tmp", at)))
	}},
	"corrupt: etc/mtab can't be found": {true, func(t *testing.T, s *Store, layer state.Digest) {
		require.NoError(t, os.Remove(filepath.Join(s.layerPath(layer), "etc/mtab")))
	}},
	"corrupt: usr/bin/tool has another owner or mode": {true, func(t *testing.T, s *Store, layer state.Digest) {
		require.NoError(t, os.Chmod(filepath.Join(s.layerPath(layer), "usr/bin/tool"), 0o111))
	}},
	"corrupt: its packed form": {false, func(t *testing.T, s *Store, layer state.Digest) {
		blob, err := os.ReadFile(s.blobPath(layer))
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(s.blobPath(layer), flip(blob, len(blob)/2), 0o600))
	}},
}

func TestDamagedLayersAreFoundAndMended(t *testing.T) {
	other := newStore(t)
	_, err := load(t, other, "tool", bytes.NewReader(sampleTar(t)))
	require.NoError(t, err)
	for says, damage := range damages {
		t.Run(says, func(t *testing.T) {
			s := newStore(t)
			image, err := load(t, s, "tool", bytes.NewReader(sampleTar(t)))
			require.NoError(t, err)
			layers, err := s.Layers()
			require.NoError(t, err)
			require.Equal(t, image.Layers, layers)
			read, err := s.Verify(t.Context(), image.Digest)
			require.NoError(t, err)
			require.Greater(t, read, image.Size)

			damage.do(t, s, image.Digest)
			_, err = s.Verify(t.Context(), image.Digest)
			require.ErrorIs(t, err, ErrCorrupt)
			require.ErrorContains(t, err, says)
			err = s.Mend(t.Context(), image.Digest, []Exporter{nobody})
			if !damage.files {
				require.ErrorContains(t, err, "no node has an intact copy")
				require.True(t, s.Has(image.Digest), "an image needs it")
				require.NoError(t, s.Mend(t.Context(), image.Digest, []Exporter{nobody, exporter(other)}))
			} else {
				require.NoError(t, err)
			}
			_, err = s.Verify(t.Context(), image.Digest)
			require.NoError(t, err)
			requireSameTree(t, other.layerPath(image.Digest), s.layerPath(image.Digest))
			left, err := os.ReadDir(filepath.Join(s.dir, "tmp"))
			require.NoError(t, err)
			require.Empty(t, left)
		})
	}
}

func TestADamagedLayerThatNothingNeedsGoes(t *testing.T) {
	s, other := newStore(t), newStore(t)
	image, err := load(t, other, "tool", bytes.NewReader(sampleTar(t)))
	require.NoError(t, err)
	blob, err := exporter(other)(t.Context(), image.Digest)
	require.NoError(t, err)
	require.NoError(t, s.Import(t.Context(), image.Digest, blob))
	damages["corrupt: its packed form"].do(t, s, image.Digest)
	require.NoError(t, s.Mend(t.Context(), image.Digest, nil))
	require.False(t, s.Has(image.Digest))
	_, err = s.Verify(t.Context(), image.Digest)
	require.ErrorIs(t, err, ErrNotFound)
}

// A tar entry that a later entry replaces must not be reported as damage.
func TestReplacedEntriesAreNoDamage(t *testing.T) {
	s := newStore(t)
	image, err := load(t, s, "x", bytes.NewReader(tarOf(t,
		regular("/a", "old"), hardLink("kept", "a"), regular("a", "new"), symlink("b", "a"), regular("b", "file"),
		directory("c"), regular("c/x", "x"), directory("c/y"), symlink("c", "a"), regular("d", "file"), directory("d"), regular("d/x", "x"),
		regular("implied/dir/file", ""),
	)))
	require.NoError(t, err)
	_, err = s.Verify(t.Context(), image.Digest)
	require.NoError(t, err)
}

func TestALostWhiteoutIsDamage(t *testing.T) {
	s := newStore(t)
	image, err := load(t, s, "two", bytes.NewReader(tarDir(t, layoutOf(t, map[string]any{"two": twoLayers(t)}))))
	require.NoError(t, err)
	upper := image.Layers[1]
	_, err = s.Verify(t.Context(), upper)
	require.NoError(t, err)
	require.NoError(t, os.Remove(filepath.Join(s.layerPath(upper), "etc/passwd")))
	_, err = s.Verify(t.Context(), upper)
	require.ErrorContains(t, err, "etc/passwd is not hidden any more")
}
