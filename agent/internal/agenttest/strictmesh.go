package agenttest

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/state"
)

// StrictMesh returns a strict mesh with the server ams and the plain node fra, which owns the pod redis.
func StrictMesh(t *testing.T) *Instant {
	t.Helper()
	m, version := state.New(), state.VersionWithLevel("test", state.LevelTrust)
	for _, c := range []state.Command{
		state.SetMesh{PodCIDR: netip.MustParsePrefix("10.88.0.0/16")},
		state.RegisterNode{Node: state.Node{Name: "ams", Site: "ams", Addr: netip.MustParseAddrPort("10.77.1.1:7400"), Version: version, Server: true}},
		state.RegisterNode{Node: state.Node{Name: "fra", Site: "fra", Addr: netip.MustParseAddrPort("10.77.2.1:7400"), Version: version}},
		state.RaiseFeatureLevel{Level: state.LevelTrust},
		state.CreatePod{
			Name: "redis", UID: "u1", Manifest: []byte(`{}`), Node: "fra",
			Containers: []state.Container{{Name: "main", Layers: []state.Digest{state.Digest("sha256:" + strings.Repeat("a", 64))}}},
		},
		state.SetTrust{Strict: true},
	} {
		r := m.Apply(c)
		require.True(t, r.OK, "%T: %s", c, r.Reason)
	}
	return &Instant{Machine: m}
}
