package gossip

import (
	"net/netip"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"
	"github.com/stretchr/testify/require"
)

func TestProbesMeasureTheRoundTrip(t *testing.T) {
	a := start(t, "a", "127.0.0.1:0", 1, nil)
	require.Zero(t, a.RTT("b"))
	start(t, "b", "127.0.0.1:0", 1, []netip.AddrPort{a.Bind()})
	require.Eventually(t, func() bool { return a.RTT("b") > 0 }, time.Minute, 10*time.Millisecond)

	for _, step := range []struct{ sample, want time.Duration }{{10, 10}, {90, 10}, {80, 10}, {95, 80}, {5, 5}} {
		(*pings)(a.Mesh).NotifyPingComplete(&memberlist.Node{Name: "c"}, step.sample, nil)
		require.Equal(t, step.want, a.RTT("c"))
	}
}
