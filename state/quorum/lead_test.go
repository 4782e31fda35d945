package quorum

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/state"
)

func TestAServerLeadsWhenItWishes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const rtt = 50 * time.Millisecond
		m := newMesh(t, rtt/2, wan(), append([]string{plain}, servers...)...)
		first := m.leader(servers...)
		m.bootstrap(first)
		next, last := others(first)[0], others(first)[1]
		require.ErrorContains(t, m.nodes[plain].Lead(m.ctx()), "not a server")
		require.ErrorContains(t, m.nodes[next].Lead(m.ctx()), "has led for less")
		<-time.After(leadFor)
		begun := time.Now()
		require.NoError(t, m.nodes[next].Lead(m.ctx()))
		require.Equal(t, next, m.leader(servers...))
		require.True(t, m.propose(next, register(plain, false)).OK)
		t.Logf("%s leads, and has committed something, after %v", next, time.Since(begun))
		require.Less(t, time.Since(begun), 10*rtt, "no time-out was waited for")
		require.NoError(t, m.nodes[next].Lead(m.ctx()), "it does already")
		require.ErrorContains(t, m.nodes[last].Lead(m.ctx()), "has led for less", "so soon after")

		<-time.After(leadFor)
		for move, pod := range map[string]string{"m-1": "redis", "m-2": "web"} {
			if pod == "web" {
				require.True(t, m.propose(next, create(pod, "u-2")).OK)
			}
			require.True(t, m.propose(next, state.Reserve{Migration: move, Pod: pod, Source: "ams", Target: "fra"}).OK)
		}
		require.ErrorContains(t, m.nodes[last].Lead(m.ctx()), "2 moves")
		require.True(t, m.propose(next, state.Abort{Migration: "m-1"}).OK)
		require.NoError(t, m.nodes[last].Lead(m.ctx()))
	})
}

// Another leader waits anew before it gives a node up: so nobody leads by wish while one is silent.
func TestNobodyWishesToLeadWhileANodeIsSilent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, leader := leasedMesh(t)
		<-time.After(leadFor)
		next := others(leader)[0]
		m.net.isolate("syd", m.names(), true)
		<-time.After(lease)
		require.ErrorContains(t, m.nodes[next].Lead(m.ctx()), "hasn't renewed")
		m.net.isolate("syd", m.names(), false)
		m.leased("syd", "u-pay")
		w := m.watch("u-pay")
		require.NoError(t, m.nodes[next].Lead(m.ctx()))
		<-time.After(2 * lease)
		m.leased("syd", "u-pay")
		require.Equal(t, []string{"syd"}, w.runners())
	})
}
