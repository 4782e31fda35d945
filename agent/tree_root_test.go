//go:build root

package agent

import (
	"bytes"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/state"
)

// heard is a buffer that tells of each write.
type heard struct {
	bytes.Buffer
	tell func()
}

func (h *heard) Write(p []byte) (int, error) {
	h.tell()
	return h.Buffer.Write(p)
}

// The dump ends only when something of the volume was sent, and gives a file another name before, as CRIU does.
func TestVolumeCrossesBesideTheDump(t *testing.T) {
	p := state.Pod{Name: "db", UID: "u-db", Manifest: []byte(`{"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "db"}, "spec": {
		"containers": [{"name": "db", "image": "db"}], "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "tables"}}]}}`)}
	ams, fra := filesHost(t, "ams"), filesHost(t, "fra")
	at := func(h *host, name string) string { return filepath.Join(h.stateDir, "named/tables/data", name) }
	require.NoError(t, unix.Mount("disk", ams.stateDir, "tmpfs", 0, ""))
	t.Cleanup(func() { require.NoError(t, unix.Unmount(ams.stateDir, unix.MNT_DETACH)) })
	upper, err := source{ams}.Upper(migrate.Plan{Pod: p, Chunks: true})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, upper.Close()) })
	require.NoError(t, os.WriteFile(at(ams, "table"), []byte("rows"), 0o600))

	dumped := make(chan struct{})
	sent := &heard{tell: sync.OnceFunc(func() {
		require.NoError(t, os.Link(at(ams, "table"), at(ams, "link_remap.7")))
		close(dumped)
	})}
	require.NoError(t, upper.PackLast(t.Context(), sent, dumped))
	require.NoError(t, fra.applyFiles(t.Context(), p, sent))

	table, err := os.Stat(at(fra, "table"))
	require.NoError(t, err)
	lent, err := os.Stat(at(fra, "link_remap.7"))
	require.NoError(t, err)
	require.True(t, os.SameFile(table, lent))
	rows, err := os.ReadFile(at(fra, "table"))
	require.NoError(t, err)
	require.Equal(t, "rows", string(rows))
}
