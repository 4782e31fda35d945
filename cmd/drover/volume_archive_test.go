package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api/apitest"
)

func TestAnOldAgentCannotExportOrImport(t *testing.T) {
	socket, dir := apitest.Serve(t, fake(), nil), t.TempDir()
	backup := filepath.Join(dir, "data.tar")
	require.NoError(t, os.WriteFile(backup, []byte("yesterday"), 0o600))
	for _, verb := range []string{"export", "import"} {
		c, code := drover(t, socket, []string{"volume", verb, "data", backup})
		require.Equal(t, 6, code, &c.stderr)
		require.Regexp(t, `(?s)`+verb+`ing volume data: the agent at .* is too old.*upgrade drover`, c.stderr.String())
	}
	kept, err := os.ReadFile(backup)
	require.NoError(t, err)
	require.Equal(t, "yesterday", string(kept))
	files, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Len(t, files, 1)
}
