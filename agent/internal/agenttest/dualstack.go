package agenttest

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/state"
)

// DualStack returns a mesh of ams and fra, and its pod redis, which is on ams and has an address of each family.
func DualStack(t *testing.T) (*Instant, state.Pod) {
	t.Helper()
	mesh := &Instant{Machine: state.New()}
	mesh.Commit(t, state.SetMesh{PodCIDR: netip.MustParsePrefix("10.88.0.0/16"), PodCIDR6: netip.MustParsePrefix("fd00:88::/64")})
	for _, name := range []string{"ams", "fra"} {
		mesh.Commit(t, state.RegisterNode{Node: state.Node{
			Name: name, Site: name, Addr: netip.MustParseAddrPort("10.77.1.1:7400"), Version: state.VersionWithLevel("v1", state.MaxFeatureLevel),
		}})
	}
	mesh.Commit(t, state.CreatePod{
		Name: "redis", UID: "u1", Manifest: []byte(`{}`), Node: "ams",
		Containers: []state.Container{{Name: "main", Layers: []state.Digest{state.Digest("sha256:" + strings.Repeat("a", 64))}}},
	})
	pod, _ := mesh.View().Pod("redis")
	require.Len(t, pod.Addrs(), 2)
	return mesh, pod
}

// Commit proposes commands that must succeed.
func (l *Instant) Commit(t *testing.T, commands ...state.Command) {
	t.Helper()
	for _, c := range commands {
		r, err := l.Propose(t.Context(), c)
		require.NoError(t, err)
		require.True(t, r.OK, "%T: %s", c, r.Reason)
	}
}
