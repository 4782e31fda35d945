//go:build root

package storage_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/agent/internal/agenttest/nodetest"
	"github.com/drover-mesh/drover/agent/internal/node"
)

func TestUsageByCategory(t *testing.T) {
	h := nodetest.WithLimit(t, 0)
	agenttest.Occupy(t, h.Node.StatePath(node.LayersDir, "layers"), 1*agenttest.MiB)
	agenttest.Occupy(t, filepath.Join(h.Layers.Roots(), "u.db/upper"), 1*agenttest.MiB)
	h.CachePod(t, "web", 3*agenttest.MiB)
	h.MakeStandby(t, "standby", 0, 4*agenttest.MiB)
	require.NoError(t, os.Link(filepath.Join(h.Checkpoints.Dir("standby"), "images/db/file"), h.Node.StatePath(node.ReplicasDir, "memory")))
	agenttest.Occupy(t, h.Checkpoints.Dir("noon"), 5*agenttest.MiB)
	agenttest.Occupy(t, h.Node.StatePath("raft"), 6*agenttest.MiB)
	for _, elsewhere := range []string{h.Node.VolumeDir("large"), filepath.Join(h.Layers.Roots(), "u.db/rootfs")} {
		agenttest.MountDisk(t, elsewhere, 8*agenttest.MiB)
		agenttest.Occupy(t, elsewhere, 7*agenttest.MiB)
	}
	require.NoError(t, os.MkdirAll(h.Node.VolumeDir("tables"), 0o700))
	volume, err := os.OpenRoot(h.Node.VolumeDir("tables"))
	require.NoError(t, err)
	defer volume.Close()
	deep := strings.Repeat(strings.Repeat("d", 250)+"/", 20) // longer than PATH_MAX
	require.NoError(t, volume.MkdirAll(deep, 0o700))
	require.NoError(t, volume.WriteFile(deep+"file", make([]byte, agenttest.MiB), 0o600))

	u, err := h.Quota.Usage(t.Context())
	require.NoError(t, err)
	require.Equal(t, []int64{1, 2, 3, 4, 5, 6, 21}, []int64{u.Images / agenttest.MiB, u.Pods / agenttest.MiB, u.Kept / agenttest.MiB, u.Standbys / agenttest.MiB, u.Checkpoints / agenttest.MiB, u.Other / agenttest.MiB, u.Used / agenttest.MiB})
}
