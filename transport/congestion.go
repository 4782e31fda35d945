package transport

import (
	"math"
	"time"
)

const (
	// congestedFor is how long a path counts as congested after a standing queue was seen. Other senders on the path let the
	// queue drain now and then.
	congestedFor = 30 * time.Second
	// leastQueue is the extra delay, on top of a quarter of the round trip, that does not count as a queue. Busy hosts respond
	// that much later.
	leastQueue = 5 * time.Millisecond
)

// congestionCheck detects a congested path. More flows would speed up a stream there too, but only at the expense of other
// traffic. As in CoDel (RFC 8289, section 3.1), there is a standing queue if no round trip has been short for a while. With
// mere jitter or bursts, some round trips are still short.
type congestionCheck struct {
	least time.Duration // round-trip time of the idle path
	short time.Time     // when a round trip was last short
	stood time.Time     // when a standing queue was last seen
}

// congested records the latest round-trip time and reports whether the path is congested.
func (c *congestionCheck) congested(latest, while time.Duration, now time.Time) bool {
	if c.least = min(c.least, latest); c.short.IsZero() || latest <= c.least+c.least/4+leastQueue {
		c.short = now
	} else if now.Sub(c.short) >= while {
		c.stood = now
	}
	return now.Sub(c.stood) < congestedFor
}

// leastRTT returns the shortest round-trip time of any connection to a node. A new connection may never have seen the path
// idle.
func (t *Transport) leastRTT(node string) time.Duration {
	least := time.Duration(math.MaxInt64)
	for _, s := range t.sessionsWith(node) {
		if rtt := s.conn.ConnectionStats().MinRTT; rtt > 0 {
			least = min(least, rtt)
		}
	}
	return least
}
