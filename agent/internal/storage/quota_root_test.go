//go:build root

package storage

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/agent/internal/node"
)

func TestQuotaScansOnlyWhenEstimateIsOver(t *testing.T) {
	dir := t.TempDir()
	agenttest.MountDisk(t, dir, 100<<30)
	n := &node.Node{Name: "fra", StateDir: filepath.Join(dir, "drover"), RunDir: t.TempDir()}
	require.NoError(t, n.MakeDirs())
	h, err := Open(n, Limits{Disk: 10 * agenttest.MiB}, slog.New(slog.DiscardHandler))
	require.NoError(t, err)
	scanned := func(need int64) bool {
		before := h.Quota.last.ended
		require.NoError(t, h.Quota.Admit(t.Context(), need, "it"))
		h.Quota.last.took = 0 // independent of this host's load
		return h.Quota.last.ended != before
	}
	require.True(t, scanned(agenttest.MiB), "there is no estimate yet")
	agenttest.Occupy(t, n.VolumeDir("running"), 3*agenttest.MiB)
	require.False(t, scanned(6*agenttest.MiB))
	others := filepath.Join(n.StateDir, "..", "others")
	agenttest.Occupy(t, others, 20*agenttest.MiB)
	require.True(t, scanned(6*agenttest.MiB), "a pod may have caused the growth")
	require.False(t, scanned(6*agenttest.MiB))
	require.NoError(t, os.RemoveAll(others))
	require.Error(t, h.Quota.Admit(t.Context(), 8*agenttest.MiB, "it"), "removing unrelated files frees no quota")

	agenttest.Occupy(t, others, 20*agenttest.MiB)
	h.Quota.last.took = 0
	require.True(t, scanned(6*agenttest.MiB))
	h.Quota.last.took = time.Hour
	before := h.Quota.last
	require.Error(t, h.Quota.Admit(t.Context(), 8*agenttest.MiB, "it"))
	require.Equal(t, before, h.Quota.last, "repeated requests must not repeat a slow scan")
	require.NoError(t, os.RemoveAll(others))
	used, err := h.Quota.Used(t.Context())
	require.NoError(t, err)
	require.Equal(t, before.used, used, "removing unrelated files frees no quota after a slow scan either")
	require.Error(t, h.Quota.Admit(t.Context(), 8*agenttest.MiB, "it"))

	h.Quota.last.took = time.Hour
	require.NoError(t, os.RemoveAll(n.VolumeDir("running")))
	require.NoError(t, h.Quota.Admit(t.Context(), 8*agenttest.MiB, "it"))
}
