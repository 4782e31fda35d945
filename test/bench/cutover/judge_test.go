package cutover

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestWaited(t *testing.T) {
	released := time.Unix(100, 0)
	at := func(ms int) time.Time { return released.Add(time.Duration(ms) * time.Millisecond) }
	before, after := exchange{at(-300), at(-250)}, exchange{at(100), at(150)}
	for answered, want := range map[int]int{25: 0, 55: 5, 1000: 950} {
		gap, late := waited([]exchange{before, {at(-200), at(answered)}, after}, released)
		require.Equal(t, time.Duration(200+answered)*time.Millisecond, gap)
		require.Equal(t, time.Duration(want)*time.Millisecond, late)
	}
	_, late := waited([]exchange{before, after}, released)
	require.Zero(t, late, "it was thinking")
}

func TestTheReleaseIsFound(t *testing.T) {
	const ms, way = int64(time.Millisecond), 25 * int64(time.Millisecond)
	var w []datagram
	for sent := int64(1); sent <= 1000; sent++ {
		served := sent*ms + way
		if served > 300*ms && served < 450*ms {
			served = 450*ms + sent // all at once, in order
		}
		w = append(w, datagram{sent: sent * ms, served: served})
	}
	from, to := standstill([][]datagram{w[:500], w[500:], nil})
	require.Equal(t, 300*ms, from)
	require.Equal(t, 450*ms, to)
	require.Equal(t, 149, held(w, to))
}

func TestSeriesOfMoves(t *testing.T) {
	s := newSeries([]Move{
		{DowntimeMS: 100, ConvergedMS: 10, Held: 5, gaps: []float64{1, 2, 3}},
		{DowntimeMS: 90, ConvergedMS: 30, Held: 7, Stalls: 2, gaps: []float64{9}},
	})
	s.add(totals{sent: 5, lost: 1}, totals{sent: 50, lost: 1, resets: 1})
	require.Equal(t, Series{
		Moves: 2, Sent: 45, Resets: 1, Stalls: 2, ClientGap: Spread{3, 9, 9}, Downtime: Median{100}, Converged: Highest{30, 30}, HeldMost: 7,
	}, s)
	require.Equal(t, Series{}, newSeries(nil))
}

func TestFirstDirect(t *testing.T) {
	const released, link = 1000, 25
	window := []datagram{{sent: 500, served: 525}, {sent: 990, served: 1040}, {sent: 1010, served: 1060}}
	_, err := firstDirect(window, released, link)
	require.ErrorContains(t, err, "detour", "the direct path to the source does not count")
	d, err := firstDirect(append(window, datagram{sent: 1030, served: 1058}, datagram{sent: 1040, served: 1065}), released, link)
	require.NoError(t, err)
	require.EqualValues(t, 30, d)
}
