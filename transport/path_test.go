package transport

import (
	"testing"
	"time"

	"github.com/quic-go/quic-go"
	"github.com/stretchr/testify/require"
)

func TestOnlyRandomLossMakesAPathLossy(t *testing.T) {
	const rtt = 100 * time.Millisecond
	var d lossDetector
	now := time.Now()
	observe := func(after, queue time.Duration, sent, lost uint64) bool {
		now = now.Add(after)
		return d.observe(quic.ConnectionStats{MinRTT: rtt, SmoothedRTT: rtt + queue, PacketsSent: sent, PacketsLost: lost}, now)
	}
	require.False(t, observe(0, 0, 1000, 0), "no loss")
	require.False(t, observe(rtt, rtt, 2000, 50), "the queue overflows")
	require.False(t, observe(rtt, rtt, 3000, 90), "the same overflow")
	require.False(t, observe(time.Minute, rtt, 900_000, 91), "the next, much later")
	require.False(t, observe(3*time.Second, rtt, 906_000, 92), "several flows fill the queue again sooner")
	require.True(t, observe(3*time.Second, rtt/3, 912_000, 93), "the same distance, with jitter and no queue")
	require.True(t, observe(time.Second, rtt, 912_500, 94), "frequent losses behind the queue of other traffic")
	require.True(t, observe(time.Minute, 0, 2_000_000, 95), "a loss without a queue")
	require.False(t, new(lossDetector).observe(quic.ConnectionStats{MinRTT: time.Millisecond, PacketsLost: 1}, now), "a LAN")
}

func TestTheRateIsWhatABusyPathDelivers(t *testing.T) {
	var m rateMeter
	now := time.Now()
	deliver := func(seconds int, rate int64, backlog bool) float64 {
		for range 100 * seconds {
			now = now.Add(10 * time.Millisecond)
			m.add(rate/100, backlog, 100*time.Millisecond, now)
		}
		got, _ := m.get(now)
		return got
	}
	require.Zero(t, deliver(2, 1e5, false), "the sender had no more")
	require.InEpsilon(t, 1e7, deliver(2, 1e7, true), 0.01)
	require.InEpsilon(t, 1e7, deliver(2, 1e5, false), 0.15)
	require.InEpsilon(t, 1e6, deliver(2, 1e6, true), 0.01, "the link has slowed down")
	now = now.Add(2 * rateFor)
	require.Zero(t, deliver(0, 0, false))
}
