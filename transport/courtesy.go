package transport

import (
	"math"
	"time"
)

const (
	// crowdedFor is how long a path counts as full after a queue has stood on it: those who share it empty that now and then.
	crowdedFor = 30 * time.Second
	// leastQueue is the delay that is no queue yet, besides a quarter of the round trip: busy hosts answer later by as much.
	leastQueue = 5 * time.Millisecond
)

// courtesy tells whether a path is full. More flows would make a stream faster there too, but only by what they take from others. A queue stands
// if not one round trip has been short for a while, as CoDel has it (RFC 8289, section 3.1): jitter and bursts leave some that are.
type courtesy struct {
	least time.Duration // round trip of the empty path
	short time.Time     // when a round trip was, the last time
	stood time.Time     // when a queue did
}

// crowded takes in the latest round trip.
func (c *courtesy) crowded(latest, while time.Duration, now time.Time) bool {
	if c.least = min(c.least, latest); c.short.IsZero() || latest <= c.least+c.least/4+leastQueue {
		c.short = now
	} else if now.Sub(c.short) >= while {
		c.stood = now
	}
	return now.Sub(c.stood) < crowdedFor
}

// leastRTT is the shortest round trip that any connection to a node has had: a young one may never have seen the path empty.
func (t *Transport) leastRTT(node string) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	least := time.Duration(math.MaxInt64)
	for s := range t.sessions {
		if rtt := s.conn.ConnectionStats().MinRTT; s.peer == node && rtt > 0 {
			least = min(least, rtt)
		}
	}
	return least
}
