package drain

import (
	"time"

	"github.com/drover-mesh/drover/state"
)

// shortestTrips has the shortest round trips that a drain has seen, by their ends. Its own moves fill the queues of the links, which
// would make their targets look distant.
type shortestTrips map[[2]string]time.Duration

// correct returns measurements that use and update s.
func (s shortestTrips) correct(m state.Measurements) state.Measurements {
	latest := m.RTT
	if latest == nil {
		return m
	}
	m.RTT = func(a, b string) (time.Duration, bool) {
		ends := [2]string{a, b}
		rtt, known := latest(a, b)
		if shortest, seen := s[ends]; seen && (!known || shortest < rtt) {
			return shortest, true
		}
		if known {
			s[ends] = rtt
		}
		return rtt, known
	}
	return m
}
