package cutover

import (
	"slices"

	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/test/bench/migration"
)

// Result is what a benchmark found. Its JSON names are stable.
type Result struct {
	Series
	Unattended *Unattended       `json:"unattended,omitempty"`
	Undone     *Series           `json:"undone,omitempty"`      // as many moves that were cancelled while the pod was frozen
	NoHold     *Series           `json:"no_hold,omitempty"`     // as many moves, with packets dropped instead of held
	LateRoutes *Series           `json:"late_routes,omitempty"` // with ViaBGP: as many moves, with no route announced in advance
	Via        Via               `json:"via,omitempty"`
	Backend    state.Backend     `json:"backend"`  // of the overlay
	TCP        int               `json:"tcp"`      // connections
	UDP        int               `json:"udp_pps"`  // datagrams a second
	RateBit    int64             `json:"rate_bit"` // of each link; 0 is unlimited
	RTTms      float64           `json:"rtt_ms"`
	Machine    migration.Machine `json:"machine"`
}

// Series is some moves, with all that clients saw from before the first until after the last.
type Series struct {
	Moves       int     `json:"moves"`
	Sent        int64   `json:"packets_sent"`        // datagrams
	Lost        int64   `json:"packets_lost"`        // datagrams that got no answer
	Reordered   int64   `json:"reordered"`           // answers that came after one to a later datagram
	Resets      int64   `json:"tcp_resets"`          // connections that broke
	Stalls      int     `json:"stalls_after_resume"` // waits for more than a round trip and 20 ms after the release
	Latest      float64 `json:"latest_ms"`           // the longest wait from the release on, less a round trip
	Retransmits int64   `json:"tcp_retransmits"`     // segments that the clients' kernels sent again
	ClientGap   Spread  `json:"client_gap_ms"`       // each connection's longest wait for an answer, in each move
	Downtime    Median  `json:"downtime_ms"`         // as the moves' reports have it
	Converged   Highest `json:"route_converged_ms"`  // from the release until the last node's route leads to the pod directly
	HeldMost    int     `json:"held_packets_max"`    // datagrams that waited for the pod, in one move
	Overflow    int64   `json:"overflow"`            // packets that the kernel dropped from queues of holds, on the whole machine
	LinkDrops   int64   `json:"link_drops"`          // packets that the emulated links had no room for

	Detour *Highest `json:"detour_ms,omitempty"` // with ViaBGP: from the release until the outside host sends to the pod directly
	Direct *Series  `json:"direct,omitempty"`    // with Via: what the clients on the direct path saw of the same moves
}

// Unattended is a time without any agent.
type Unattended struct {
	MS     float64 `json:"ms"`
	Sent   int64   `json:"packets_sent"`
	Lost   int64   `json:"packets_lost"`
	Resets int64   `json:"tcp_resets"`
}

// Spread is how numbers are distributed.
type Spread struct {
	P50 float64 `json:"p50"`
	P99 float64 `json:"p99"`
	Max float64 `json:"max"`
}

// Median is the middle of some numbers.
type Median struct {
	P50 float64 `json:"p50"`
}

// Highest is the middle and the highest of some numbers.
type Highest struct {
	P50 float64 `json:"p50"`
	Max float64 `json:"max"`
}

// Move is what was seen of one move.
type Move struct {
	From, To    string
	Undone      bool    // it was cancelled, and the pod is where it was
	DowntimeMS  float64 // as its report has it; of one that was undone the pause
	TotalMS     float64
	PauseMS     float64 // in which the pod got no datagram
	ClientGapMS float64 // the longest wait of any connection
	ConvergedMS float64
	Held        int
	Stalls      int
	LatestMS    float64 // the longest wait for an answer from the release on, less a round trip
	gaps        []float64
	detours     []float64
	direct      *Move // as the clients on the direct path saw it
}

func newSeries(all []Move) Series {
	s := Series{Moves: len(all)}
	var gaps, downtimes, converged, detours []float64
	for _, m := range all {
		gaps = append(gaps, m.gaps...)
		detours = append(detours, m.detours...)
		downtimes = append(downtimes, m.DowntimeMS)
		converged = append(converged, m.ConvergedMS)
		s.Stalls += m.Stalls
		s.Latest = max(s.Latest, m.LatestMS)
		s.HeldMost = max(s.HeldMost, m.Held)
	}
	s.ClientGap = Spread{quantile(gaps, 0.5), quantile(gaps, 0.99), quantile(gaps, 1)}
	s.Downtime = Median{quantile(downtimes, 0.5)}
	s.Converged = Highest{quantile(converged, 0.5), quantile(converged, 1)}
	if len(detours) > 0 {
		s.Detour = &Highest{quantile(detours, 0.5), quantile(detours, 1)}
	}
	return s
}

// add takes in what was counted from before the moves until after them.
func (s *Series) add(before, after totals) {
	s.Sent, s.Lost, s.Reordered = after.sent-before.sent, after.lost-before.lost, after.reordered-before.reordered
	s.Resets, s.Retransmits = after.resets-before.resets, after.retransmits-before.retransmits
	s.Overflow, s.LinkDrops = after.overflow-before.overflow, after.linkDrops-before.linkDrops
}

// quantile returns the number that a share q of all don't exceed; 0 of none.
func quantile(all []float64, q float64) float64 {
	if len(all) == 0 {
		return 0
	}
	sorted := slices.Sorted(slices.Values(all))
	return sorted[min(int(q*float64(len(sorted))), len(sorted)-1)]
}
