package restore

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/node"
)

// A pod that has been let run is the fence's, also if nobody has heard yet that its move is over.
func TestAPodIsGatedUntilItIsLetRun(t *testing.T) {
	h := &Restorer{Node: &node.Node{RunDir: t.TempDir()}}
	require.False(t, h.Gated(""), "it doesn't come by a move")
	require.True(t, h.Gated("m-1"), "nothing of it has been restored")
	work := filepath.Join(h.Node.MoveDir("m-1"), "restore")
	write := func(name, text string) {
		path := filepath.Join(work, name)
		require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
		require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
	}
	write("order.json", `["app","log"]`)
	for _, container := range []string{"app", "log"} {
		write(container+"/restore.json", `{"Work":"`+filepath.Join(work, container)+`"}`)
	}
	write("log/restored", "")
	require.True(t, h.Gated("m-1"))
	write("app/resuming", "")
	require.False(t, h.Gated("m-1"))
}
