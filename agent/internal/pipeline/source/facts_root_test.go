//go:build root

package source

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/agent/internal/agenttest/nodetest"
	"github.com/drover-mesh/drover/agent/migrate"
)

func TestNamedVolumesAreMeasuredSeparately(t *testing.T) {
	n := nodetest.New(t, "ams")
	agenttest.MountDisk(t, n.Node.VolumeDir("tables"), 8*agenttest.MiB)
	agenttest.Occupy(t, n.Node.VolumeDir("tables"), 2*agenttest.MiB)
	var f migrate.Facts
	require.NoError(t, (&Source{Node: n.Node, Driver: n.Driver}).measure(agenttest.PodWithVolume(), &f))
	require.Equal(t, map[string]migrate.Usage{"tables": {Bytes: 2 << 20, Files: 2}}, f.Volumes)
}
