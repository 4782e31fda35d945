package nat

import (
	"context"
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/internal/traversal"
	"github.com/drover-mesh/drover/state"
)

func TestOnlyARelayThatAnswersCountsAsTheSecond(t *testing.T) {
	m := state.New()
	mesh := state.SetMesh{PodCIDR: netip.MustParsePrefix("10.88.0.0/16"), Backend: state.WireGuard}
	require.True(t, m.Apply(mesh).OK)
	require.True(t, m.Apply(state.RaiseFeatureLevel{Level: state.MaxFeatureLevel}).OK)
	mesh.NodeCIDR = state.DefaultNodeCIDR()
	require.True(t, m.Apply(mesh).OK)
	for name, addr := range map[string]string{"ams": "192.0.2.1", "fra": "10.86.0.2", "nyc": "10.86.0.3", "sin": "192.0.2.4"} {
		r := m.Apply(state.RegisterNode{Node: state.Node{Name: name, Site: name, Addr: netip.MustParseAddrPort(addr + ":7400"), Server: name != "sin", Version: state.VersionWithLevel("test", state.MaxFeatureLevel)}})
		require.True(t, r.OK, r.Reason)
	}
	problems := func(sin traversal.Path) []string {
		sin.Node = "sin"
		return Problems(t.Context(), func(context.Context) (traversal.Status, error) {
			return traversal.Status{Paths: []traversal.Path{{Node: "ams"}, {Node: "nyc", Relay: "ams"}, sin}}, nil
		}, m.View(), "fra")
	}
	require.Empty(t, problems(traversal.Path{}))
	for _, sin := range []traversal.Path{{Relay: "ams"}, {Down: true}} {
		require.Len(t, problems(sin), 1)
		require.Contains(t, problems(sin)[0], "node ams is the only relay")
	}
}
