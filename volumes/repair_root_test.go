//go:build root

package volumes

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// The files under a running pod are not replaced, but the blob that other nodes fetch is repaired.
func TestALayerIsMendedUnderAPodAsFarAsItCanBe(t *testing.T) {
	needRoot(t)
	s, other := newStore(t), newStore(t)
	layer := loadSample(t, s)[0]
	loadSample(t, other)
	root := mounted(t, s, "pod", loadSample(t, s))

	damages["corrupt: its packed form"].do(t, s, layer)
	require.ErrorContains(t, s.Mend(t.Context(), layer, nil), "no node has an intact copy")
	require.NoError(t, s.Mend(t.Context(), layer, []Exporter{exporter(other)}))
	_, err := s.Verify(t.Context(), layer)
	require.NoError(t, err)

	damages["corrupt: usr/bin/tool has another content"].do(t, s, layer)
	err = s.Mend(t.Context(), layer, nil)
	require.ErrorIs(t, err, ErrInUse)
	require.ErrorContains(t, err, "usr/bin/tool has another content")
	require.Equal(t, "root", read(t, root.Path, "etc/passwd"))
	require.NoError(t, s.Unmount("pod"))
	require.NoError(t, s.Mend(t.Context(), layer, nil))
	require.Equal(t, "tool", read(t, mounted(t, s, "pod", loadSample(t, s)).Path, "usr/bin/tool"))
}
