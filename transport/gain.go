package transport

import "time"

// gain decides from a stream's throughput whether more flows would help.
type gain struct {
	flows  int       // current number of flows
	since  time.Time // start of the current measurement
	sent   int       // bytes sent before the current measurement
	before float64   // bytes per second with half as many flows; 0: unknown
}

// more reports whether to double the n flows; sent is the total number of bytes so far. It measures for a while to see what the
// last doubling gained. Half of the possible gain is enough, because rates vary. If the stream has become much slower, the
// earlier rate is obsolete: it was measured in slow start, or the path has changed.
func (g *gain) more(n, sent int, while time.Duration, now time.Time) bool {
	took, known := now.Sub(g.since), n == g.flows
	if known && took < while {
		return false
	}
	rate := float64(sent-g.sent) / took.Seconds()
	g.flows, g.since, g.sent = n, now, sent
	if !known || n > 1 && rate > 0.7*g.before && rate < 1.5*g.before {
		return false
	}
	g.before = rate
	return true
}
