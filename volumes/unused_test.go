package volumes

import (
	"bytes"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/state"
)

func TestUnusedLayersAreThoseThatNobodyNeeds(t *testing.T) {
	var elsewhere []state.Digest // needed outside the store
	from := newStore(t)
	s := newStore(t, WithNeeds(func() ([]state.Digest, error) { return elsewhere, nil }))
	var layers []state.Digest
	for _, name := range []string{"idle", "asked", "pod", "image", "elsewhere", "fresh"} {
		image, err := load(t, from, name, bytes.NewReader(tarOf(t, regular(name, name))))
		require.NoError(t, err)
		blob, err := exporter(from)(t.Context(), image.Digest)
		require.NoError(t, err)
		require.NoError(t, s.Import(t.Context(), image.Digest, blob))
		layers = append(layers, image.Digest)
		if name == "image" {
			_, err := s.Tag(image, name)
			require.NoError(t, err)
		}
	}
	elsewhere = layers[4:5]
	_, err := s.Prepare(t.Context(), "pod", layers[2:3])
	require.NoError(t, err)
	old := time.Now().Add(-2 * keepUnused)
	for _, l := range layers[:5] {
		require.NoError(t, os.Chtimes(s.blobPath(l), old, old))
	}

	unused, err := s.Unused()
	require.NoError(t, err)
	require.Len(t, unused, 2)
	used, err := s.Usage(t.Context(), layers[0])
	require.NoError(t, err)
	size, err := s.Size(layers[0])
	require.NoError(t, err)
	require.Greater(t, used, size)
	here, err := s.Use(layers[1])
	require.NoError(t, err)
	require.True(t, here)
	for _, u := range unused {
		require.NoError(t, s.RemoveUnused(u))
		require.NoError(t, s.RemoveUnused(u), "twice")
	}
	require.False(t, s.Has(layers[0]))
	for _, l := range layers[1:] {
		require.True(t, s.Has(l), "somebody needs it, or has asked for it")
	}

	s, err = OpenStore(s.dir, WithNeeds(s.needs))
	require.NoError(t, err)
	require.True(t, s.Has(layers[4]), "what is needed elsewhere isn't collected either")
}
