package restore

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/node"
)

// The fence applies to a pod as soon as it is resumed, even before its move is known to be complete.
func TestPodIsGatedUntilResumed(t *testing.T) {
	h := &Restorer{Node: &node.Node{RunDir: t.TempDir()}}
	require.False(t, h.Gated(""), "the pod does not arrive by a move")
	require.True(t, h.Gated("m-1"), "nothing has been restored")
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
