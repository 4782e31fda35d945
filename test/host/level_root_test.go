//go:build root

package host

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/state"
)

// A lab starts at the highest feature level, and drover mesh upgrade is harmless through any node. Package test/upgrade covers
// meshes with agents of the first release.
func TestANewLabIsAtTheTopFeatureLevel(t *testing.T) {
	m := begin(t)
	const top = uint32(state.MaxFeatureLevel)
	for site, client := range m.clients {
		var status api.Status
		require.NoError(t, json.Unmarshal([]byte(m.do(t, site, "status", "-o", "json")), &status))
		require.Equal(t, top, status.FeatureLevel, site)
		require.Equal(t, top, status.LatestFeatureLevel, site)
		require.False(t, status.UpgradeAvailable, site)
		require.Empty(t, status.NodesToUpgrade, site)
		require.Regexp(t, `Features: +level \d+, the latest`, m.do(t, site, "status"))

		var upgrade api.MeshUpgrade
		require.NoError(t, json.Unmarshal([]byte(m.do(t, site, "mesh", "upgrade", "-o", "json")), &upgrade))
		require.Equal(t, api.MeshUpgrade{PreviousFeatureLevel: top, FeatureLevel: top}, upgrade, site)

		node, err := client.GetNode(t.Context(), site)
		require.NoError(t, err)
		require.Equal(t, status.Version, node.Version, "the advertised level is not shown as part of the version")
	}
}
