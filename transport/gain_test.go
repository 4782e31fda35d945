package transport

import (
	"testing"
	"time"
)

// flowsAfter returns how many flows a stream has after a minute, on a path where n flows together get rate bytes per second.
func flowsAfter(rate func(n int, second float64) float64) int {
	var g gain
	now, sent, n := time.Unix(0, 0), 0.0, 1
	for range 6000 {
		now = now.Add(10 * time.Millisecond)
		sent += rate(n, time.Duration(now.UnixNano()).Seconds()) / 100
		if n < maxFlows && g.more(n, int(sent), trial, now) {
			n *= 2
		}
	}
	return n
}

func TestStreamsTakeTheFlowsThatAreOfUse(t *testing.T) {
	for name, c := range map[string]struct {
		rate     func(n int, second float64) float64
		from, to int
	}{
		"one fills the link":      {func(int, float64) float64 { return 50e6 }, 2, 2},
		"each brings its share":   {func(n int, _ float64) float64 { return float64(n) * 1e6 }, maxFlows, maxFlows},
		"four fill the link":      {func(n int, _ float64) float64 { return min(float64(n)*1e6, 4e6) }, 4, 8},
		"slow start, then losses": {func(n int, s float64) float64 { return max(float64(n)*1e6, 50e6*(1-s/2)) }, 8, maxFlows},
	} {
		if n := flowsAfter(c.rate); n < c.from || n > c.to {
			t.Errorf("%s: %d flows", name, n)
		}
	}
}
