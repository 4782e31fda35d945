package dns

import (
	"net/netip"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/agent/internal/network/catalog"
	"github.com/drover-mesh/drover/state"
)

func meshAt(t *testing.T, level state.FeatureLevel, isNew bool) *agenttest.Instant {
	t.Helper()
	m := state.New()
	for _, c := range []state.Command{
		state.SetMesh{PodCIDR: netip.MustParsePrefix("10.88.0.0/16")}, state.RaiseFeatureLevel{Level: level, NewMesh: isNew},
	} {
		r := m.Apply(c)
		require.True(t, r.OK, r.Reason)
	}
	return &agenttest.Instant{Machine: m}
}

func TestUpgradedMeshGetsResolversOnlyIfItUsesThem(t *testing.T) {
	k := &Keeper{RunDir: t.TempDir(), Catalog: new(catalog.Cache).Of}
	asks := state.Pod{Name: "a", UID: "a", Manifest: []byte(`{"spec":{"dnsPolicy":"ClusterFirst"}}`)}
	upgraded := meshAt(t, state.LevelNetwork, false).View()
	require.Nil(t, k.plan(meshAt(t, state.LevelObjects, false).View().WithPod(asks)))
	require.Nil(t, k.plan(upgraded))
	require.NotNil(t, k.plan(upgraded.WithPod(asks)))
	require.NotNil(t, k.plan(meshAt(t, state.LevelNetwork, true).View()))
	require.NoError(t, os.WriteFile(lockIn(k.RunDir), nil, 0o600))
	require.NotNil(t, k.plan(upgraded), "a resolver that has started stays current")
}
