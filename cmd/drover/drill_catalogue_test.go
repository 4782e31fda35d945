package main

import (
	"encoding/json"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/internal/drill/scenario"
)

func TestDrillCatalogueNeedsNoAgent(t *testing.T) {
	socket := filepath.Join(t.TempDir(), "none.sock")
	run := func(args ...string) []byte {
		c, code := drover(t, socket, append([]string{"drill"}, args...))
		require.Zero(t, code, c.stderr.String())
		return c.stdout.Bytes()
	}
	assert.Regexp(t, `source-host-failover +lab,policy,state-loss +Cut`, string(run("ls")))

	var entries []catalogueEntry
	require.NoError(t, json.Unmarshal(run("ls", "-o", "json"), &entries))
	require.Len(t, entries, len(scenario.Names()))
	for _, e := range entries {
		want, err := scenario.Builtin(e.Name)
		require.NoError(t, err)
		for _, shown := range [][]byte{run("show", e.Name), run("show", e.Name, "-o", "json")} {
			got, err := scenario.Parse("shown", shown)
			require.NoError(t, err)
			assert.Equal(t, want, got)
		}
	}

	c, code := drover(t, socket, []string{"drill", "show", "linkcut"})
	assert.Equal(t, exitNotFound, code)
	assert.Contains(t, c.stderr.String(), `did you mean "link-cut"?`)
}
