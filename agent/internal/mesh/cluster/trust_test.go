package cluster

import (
	"context"
	"log/slog"
	"net/netip"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/state"
)

func TestTrustOutlastsARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, log, mesh := t.TempDir(), slog.New(slog.DiscardHandler), agenttest.StrictMesh(t)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		require.True(t, LoadTrust(dir, agenttest.NoState, log).Trusts("fra"), "no file, no state")
		trust, current := LoadTrust(dir, mesh.View, log), make(chan struct{})
		close(current)
		go trust.Persist(ctx, mesh, current)
		for _, strict := range []bool{true, false} {
			synctest.Wait()
			_, err := mesh.Propose(ctx, state.SetTrust{Strict: strict})
			require.NoError(t, err)
			synctest.Wait()
			for _, knows := range []*Trust{trust, LoadTrust(dir, agenttest.NoState, log)} {
				require.True(t, knows.Trusts("ams"))
				require.Equal(t, !strict, knows.Trusts("fra"))
				require.Equal(t, strict, knows.Registered("ams").IsValid())
			}
		}
	})
}

func TestSavedServersHoldWhileAnOlderLogIsReplayed(t *testing.T) {
	trust := LoadTrust("../../../../test/upgrade/testdata/trust", agenttest.ThreeNodes(t).Machine.View, slog.New(slog.DiscardHandler))
	require.True(t, trust.IsServer("lon"))
	require.False(t, trust.Trusts("fra"))
	require.Equal(t, netip.MustParseAddrPort("192.0.2.1:7400"), trust.Registered("lon"))
}
