package score

import (
	"cmp"
	"slices"
)

const (
	// roomOptions is in how many of its best zones a set tries to make room.
	roomOptions = 3
	// minRoomGain is the share of the whole delay that justifies moving other pods out of the way.
	minRoomGain = 0.002
)

// makeRoom gets out of a local optimum in which the best zones are full. It keeps an exchange only if its steps gain as a whole.
func (s *search) makeRoom(sets [][]int) {
	all, total := make([]int, len(s.Pods)), 0.0
	for i := range all {
		all[i] = i
	}
	s.eachEdge(all, func(_ Edge, delay float64, _ bool) { total += delay })
	for _, set := range sets {
		if !s.Spend(1) {
			return
		}
		before := 0.0
		s.eachEdge(set, func(_ Edge, delay float64, _ bool) { before += delay })
		needed := max(minRoomGain*total, s.MinGain*before)
		options := s.options(set, Latency)
		for _, o := range options[:min(len(options), roomOptions)] {
			if o.gain <= needed || s.tryExchange(set, o.zone, sets, needed) {
				break
			}
		}
	}
}

// tryExchange brings the set into a zone pod by pod, moving others out as needed, and then lets all pods involved settle.
func (s *search) tryExchange(set []int, zone int, sets [][]int, needed float64) bool {
	start := len(s.steps)
	for _, pod := range set {
		for s.zone[pod] != zone && s.Spend(1) {
			step, ok := s.stepTo([]int{pod}, zone, Room)
			if !ok && slices.ContainsFunc(s.open[zone], s.Filter(pod, nil)) && len(s.steps)-start < 4*len(set) {
				step, ok = s.evict(zone, set)
			}
			if !ok {
				break
			}
			s.take(step)
		}
	}
	s.descend(s.around(s.steps[start:], sets), Latency)
	net := 0.0
	for i := start; i < len(s.steps); i++ {
		if net += s.steps[i].net; s.steps[i].net > 0 {
			s.steps[i].Reason = Latency
		}
	}
	if net <= needed {
		s.undo(start)
	}
	return net > needed
}

// evict returns the cheapest step that takes a pod out of a zone, other than those to keep.
func (s *search) evict(zone int, keep []int) (Step, bool) {
	var steps []Step
	s.Spend(len(s.zone) / 8)
	for pod, at := range s.zone {
		if p := &s.Pods[pod]; at == zone && p.Movable && (p.Request != Amount{} || p.Use != Amount{}) && !slices.Contains(keep, pod) {
			if step, ok := s.propose([]int{pod}, Room); ok {
				steps = append(steps, step)
			}
		}
	}
	if len(steps) == 0 {
		return Step{}, false
	}
	return slices.MaxFunc(steps, func(a, b Step) int { return cmp.Compare(a.net, b.net) }), true
}

// around returns the sets with a pod that these steps move, or with a peer of one.
func (s *search) around(steps []Step, sets [][]int) (near [][]int) {
	touched := make([]bool, len(s.Pods))
	for _, step := range steps {
		for _, m := range step.Moves {
			touched[m.Pod] = true
			for _, e := range s.edgesOf[m.Pod] {
				touched[e.B] = true
			}
		}
	}
	s.Spend(len(sets))
	for _, set := range sets {
		if slices.ContainsFunc(set, func(pod int) bool { return touched[pod] }) {
			near = append(near, set)
		}
	}
	return near
}
