//go:build root

package filesync

import (
	"bytes"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/storage"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/test/fixture"
	"github.com/drover-mesh/drover/volumes"
)

func TestFilesOfAReleasedCheckpointApply(t *testing.T) {
	fixture.Each(t, "checkpoints", func(t *testing.T, dir string) {
		root, log := t.TempDir(), filepath.Join(t.TempDir(), "log")
		to := Destination{Dirs: map[string]string{"root/main": root}, LogFile: func(string) string { return log }, ApplyTree: volumes.Apply}
		pod := state.Pod{Containers: []state.Container{{Name: "main"}}}
		generations, err := filepath.Glob(filepath.Join(dir, "noon", storage.FilesDir, "*"))
		require.NoError(t, err)
		for _, file := range generations {
			require.NoError(t, to.Apply(t.Context(), pod, bytes.NewReader(fixture.Read(t, file))))
		}
		require.Equal(t, "written before the checkpoint\n", string(fixture.Read(t, root, "note")))
		require.Contains(t, string(fixture.Read(t, log)), "ready")
	})
}
