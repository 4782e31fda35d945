package upgrade

import (
	"bytes"
	"log/slog"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/configs"
	"github.com/drover-mesh/drover/state/quorum"
	"github.com/drover-mesh/drover/test/fixture"
	"github.com/drover-mesh/drover/transport"
)

func TestReleasedNodesLoadTheirConfigurationAndIdentity(t *testing.T) {
	fixture.Each(t, "mesh", func(t *testing.T, dir string) {
		for _, name := range []string{"ams", "fra"} {
			config, err := configs.Load(filepath.Join(dir, name, "etc/drover/agent.yaml"))
			require.NoError(t, err)
			id, err := transport.LoadIdentity(filepath.Join(dir, name, config.Identity))
			require.NoError(t, err)
			require.Equal(t, []string{name, name}, []string{config.Node, id.Node})
		}
	})
}

// A release writes the history of each feature level again, with the fields that its records have gained since.
func TestReleasedRaftFilesOfEveryLevelOpen(t *testing.T) {
	fixture.Each(t, "levels", func(t *testing.T, dir string) {
		levels, err := filepath.Glob(filepath.Join(dir, "*"))
		require.NoError(t, err)
		require.NotEmpty(t, levels)
		for _, level := range levels {
			found, err := quorum.Inspect(filepath.Join(level, "raft"), slog.New(slog.DiscardHandler))
			require.NoError(t, err)
			var snapshot bytes.Buffer
			require.NoError(t, found.View.Snapshot(&snapshot))
			assert.JSONEq(t, string(read(t, level, "state.json")), snapshot.String(), level)
			assert.NotEmpty(t, roundTripCommands(t, level))
		}
	})
}
