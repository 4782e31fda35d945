package traffic

import (
	"net/netip"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestTheSumOfTwoNodesIsSteadyThroughAMove(t *testing.T) {
	var source, target window
	for second := range 60 {
		here, there := Counts{{}: {1000, 10}}, Counts{}
		if second >= 30 {
			here, there = there, here
		}
		source, target = source.add(here, time.Second, 10*time.Second), target.add(there, time.Second, 10*time.Second)
		require.InDelta(t, 1000, source.rates()[Flow{}].Bytes+target.rates()[Flow{}].Bytes, 1e-6, "second %d", second)
		require.Equal(t, second < 39, len(source.rates()) > 0, "second %d", second)
	}
}

func TestFrequentSamplesDoNotGrowTheWindow(t *testing.T) {
	var w window
	for range 5000 {
		w = w.add(Counts{{}: {1, 1}}, 10*time.Millisecond, 10*time.Second)
	}
	require.LessOrEqual(t, len(w), 2*SamplesPerWindow+1)
	require.InDelta(t, 100, w.rates()[Flow{}].Packets, 1e-6)
}

func TestAnExpiredCounterStartsAgain(t *testing.T) {
	before := Counts{{}: {500, 5}}
	require.Equal(t, Counts{{}: {200, 2}}, Counts{{}: {700, 7}}.since(before))
	require.Equal(t, Counts{{}: {100, 1}}, Counts{{}: {100, 1}}.since(before))
	require.Empty(t, before.since(before))
}

func TestKubernetesNodeKeepsItsOwnFlows(t *testing.T) {
	addr := netip.MustParseAddr
	web, ingress, movedAway, remote := addr("10.244.1.2"), addr("10.244.1.3"), addr("10.244.1.4"), addr("10.244.2.2")
	own := attribute(Counts{
		{web, remote}: {1, 1}, {remote, web}: {2, 1}, {movedAway, web}: {4, 1}, {ingress, remote}: {8, 1}, {remote, ingress}: {16, 1}, {To: web}: {32, 1},
	}, []netip.Prefix{netip.MustParsePrefix("10.244.1.0/24")}, map[netip.Addr]bool{web: true}, map[netip.Addr]bool{movedAway: true})
	require.Equal(t, Counts{{web, remote}: {1, 1}, {To: remote}: {24, 2}, {To: web}: {32, 1}}, own)
}
