package backup

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/state"
)

func TestAFullStateIsBackedUp(t *testing.T) {
	require.Greater(t, maxState, 3*state.MaxSize, "pods may add half, and their needs repeat parts of their manifests")
	size := state.MaxSize * 3 / 2
	if testing.Short() {
		size = 2 * state.MaxObject
	}
	v, manifest := prod(t), `{"a":"`+strings.Repeat("<", state.MaxObject-8)+`"}`
	for i := 0; v.Size() < size; i++ {
		v, _ = v.Try(createPod(fmt.Sprint("large-", i), "fra", manifest))
		require.Len(t, v.Pods(), i+2)
	}
	key, path := newKey(t), filepath.Join(t.TempDir(), "full.age")
	require.NoError(t, archiveOf(t, v).Save(path, key.Recipient()))
	got, err := Load(path, key)
	require.NoError(t, err)
	require.Equal(t, v.Size(), got.View.Size())
}
