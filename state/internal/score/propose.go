package score

import (
	"cmp"
	"math"
	"slices"
)

// distances returns the round-trip times from a zone to all zones.
func (s *search) distances(zone int) []float64 {
	if s.rtt[zone] == nil {
		s.rtt[zone] = make([]float64, len(s.rtt))
		for other := range s.rtt {
			s.rtt[zone][other] = s.RTT(zone, other)
		}
	}
	return s.rtt[zone]
}

// eachEdge visits once each edge of the set whose round trip is known, with its present delay.
func (s *search) eachEdge(set []int, visit func(e Edge, delay float64, inner bool)) {
	for _, pod := range set {
		s.member[pod] = true
	}
	for _, pod := range set {
		s.Spend(len(s.edgesOf[pod]))
		for _, e := range s.edgesOf[pod] {
			if rtt := s.distances(s.zone[pod])[s.zone[e.B]]; !math.IsNaN(rtt) && (!s.member[e.B] || pod < e.B) {
				visit(e, e.RoundTrips*rtt, s.member[e.B])
			}
		}
	}
	for _, pod := range set {
		s.member[pod] = false
	}
}

// An option is a zone, and what a set would gain there.
type option struct {
	zone int
	gain float64
}

// maxOptions is how many zones a set tries for the sake of latency.
const maxOptions = 32

// options returns the zones to try for a set, best first.
func (s *search) options(set []int, why Reason) (options []option) {
	before := 0.0
	clear(s.after)
	s.eachEdge(set, func(e Edge, delay float64, inner bool) {
		if before += delay; !inner {
			s.Spend(len(s.after) / 8)
			for zone, rtt := range s.distances(s.zone[e.B]) {
				s.after[zone] += e.RoundTrips * rtt
			}
		}
	})
	for zone, after := range s.after {
		if gain := before - after; len(s.open[zone]) > 0 && (why != Latency || gain > 1e-6) {
			options = append(options, option{zone, gain})
		}
	}
	s.Spend(8 * len(options))
	slices.SortFunc(options, func(a, b option) int { return cmp.Or(cmp.Compare(b.gain, a.gain), a.zone-b.zone) })
	if why == Latency {
		return options[:min(len(options), maxOptions)]
	}
	return options
}

// propose returns the best step that gathers the set in one zone.
func (s *search) propose(set []int, why Reason) (best Step, found bool) {
	for _, o := range s.options(set, why) {
		if found && o.gain <= best.net || !s.Spend(1) {
			break
		}
		if step, ok := s.stepTo(set, o.zone, why); ok && (!found || step.net > best.net) {
			best, found = step, true
		}
	}
	return best, found
}

// stepTo returns a step that takes the set to a zone, if there is one that is allowed and worth it.
func (s *search) stepTo(set []int, zone int, why Reason) (Step, bool) {
	// The emptiest nodes may break a rule between pods that another node of the zone keeps.
	for i := -1; i < len(s.open[zone]) && s.Spend(1); i++ {
		moves := s.pack(set, zone, i, why)
		if len(moves) == 0 || !s.affordable(moves) {
			break
		}
		step, before := s.assess(moves, zone, why)
		if math.IsNaN(step.Gain) && why == Rule {
			step.Gain, step.net = 0, -math.MaxFloat32 // a last resort
		}
		if math.IsNaN(step.Gain) || why == Latency && (step.net <= 0 || step.Gain < s.MinGain*before) {
			break
		}
		if ok, retry := s.Accepts(step); ok || !retry {
			return step, ok
		}
	}
	return Step{}, false
}

// pack chooses a node of the zone for each pod that is not there yet: the one at index first if it fits, or else the emptiest. Pods
// that may not go there stay behind. It returns nil if room is short. A moving pod frees nothing until its step is over.
func (s *search) pack(set []int, zone, first int, why Reason) []Move {
	var moves []Move
	full, urgent := false, why == Latency
	for _, pod := range set {
		leaving := s.mustLeave(pod, why)
		if !s.Pods[pod].Movable || s.zone[pod] == zone && (!leaving || why == Room) {
			continue
		}
		var node int
		if node, full = s.choose(pod, zone, first, moves); full {
			break
		}
		if node >= 0 {
			moves, urgent = append(moves, Move{pod, s.Pods[pod].Node, node}), urgent || leaving
			s.Nodes[node].add(s.Pods[pod], 1)
		}
	}
	for _, m := range moves {
		s.Nodes[m.To].add(s.Pods[m.Pod], -1)
	}
	if full || !urgent {
		return nil
	}
	return moves
}

func (s *search) choose(pod, zone, first int, earlier []Move) (best int, full bool) {
	s.Spend(len(s.open[zone]))
	var allowed func(int) bool
	best, least := -1, math.Inf(1)
	for i, node := range s.open[zone] {
		share, fits := s.Nodes[node].fullness(&s.Pods[pod], s.Warm)
		if i == first {
			share = -1
		}
		if !fits || share >= least || node == s.Pods[pod].Node {
			continue
		}
		if allowed == nil {
			allowed = s.Filter(pod, earlier)
		}
		if allowed(node) {
			best, least = node, share
		}
	}
	return best, allowed == nil
}

func (s *search) mustLeave(pod int, why Reason) bool {
	p := s.Pods[pod]
	return why == Room || why == Rule && s.misplaced[pod] || why == Load && s.Nodes[p.Node].overloadedBy(p, s.Hot)
}

// assess returns the step of these moves to one zone, and the present delay of their pods.
func (s *search) assess(moves []Move, zone int, why Reason) (step Step, before float64) {
	step = Step{Moves: moves, Reason: why}
	pods := make([]int, len(moves))
	for i, m := range moves {
		pods[i] = m.Pod
		step.net -= s.Price(m)
	}
	s.eachEdge(pods, func(e Edge, delay float64, inner bool) {
		before += delay
		if step.Gain += delay; !inner {
			step.Gain -= e.RoundTrips * s.distances(zone)[s.zone[e.B]]
		}
	})
	step.net += step.Gain
	return step, before
}

func (s *search) affordable(moves []Move) bool {
	var bytes int64
	for _, m := range moves {
		bytes += s.Pods[m.Pod].Bytes
	}
	return len(moves) <= s.MaxMoves && bytes <= s.MaxBytes
}
