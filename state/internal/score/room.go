package score

import "slices"

const (
	// roomOptions is in how many of its best zones a set tries to make room.
	roomOptions = 3
	// minRoomGain is the share of the movable pods' delay that each move of an exchange must save.
	minRoomGain = 0.001
	// maxNestedSets is the size of a problem up to which an exchange may contain others, as when two applications swap sites.
	maxNestedSets = 48
)

// roomPrice returns what each move of an exchange must save.
func (s *search) roomPrice() (price float64) {
	var movable []int
	for i, p := range s.Pods {
		if p.Movable {
			movable = append(movable, i)
		}
	}
	s.eachEdge(movable, func(_ Edge, delay float64, _ bool) { price += minRoomGain * delay })
	return price
}

// makeRoom gets out of a local optimum in which the best zones are full. It keeps an exchange only if its steps gain as a whole.
func (s *search) makeRoom(sets [][]int, nested bool) {
	price := s.roomPrice()
	for _, set := range sets {
		if !s.Spend(1) {
			return
		}
		before := 0.0
		s.eachEdge(set, func(_ Edge, delay float64, _ bool) { before += delay })
		options := s.options(set, Latency)
		for _, o := range options[:min(len(options), roomOptions)] {
			if o.gain <= max(price*float64(len(set)), s.MinGain*before) {
				break
			}
			start := len(s.steps)
			if !s.force(set, o.zone) {
				continue
			}
			near := s.around(s.steps[start:], sets)
			if s.descend(near, Latency); nested {
				s.makeRoom(near, false)
			}
			if net, moves := sum(s.steps[start:]); net > max(price*float64(moves), s.MinGain*before) {
				break
			}
			s.undo(start)
		}
	}
}

func sum(steps []Step) (net float64, moves int) {
	for _, step := range steps {
		net, moves = net+step.net, moves+len(step.Moves)
	}
	return net, moves
}

// force brings as much of the set into a zone as it can, pod by pod, and moves others out as needed. It reports whether any pod got there.
func (s *search) force(set []int, zone int) bool {
	start := len(s.steps)
	for _, pod := range set {
		before := len(s.steps)
		for s.zone[pod] != zone && s.Spend(1) {
			step, ok := s.stepTo([]int{pod}, zone, Room)
			if !ok && slices.ContainsFunc(s.open[zone], s.Filter(pod, nil)) && len(s.steps)-start < 4*len(set) {
				step, ok = s.evict(zone, func(other int) bool { return slices.Contains(set, other) })
			}
			if !ok {
				s.undo(before)
				break
			}
			s.take(step)
		}
	}
	return len(s.steps) > start
}

// straighten replaces all steps but the first n with fewer moves to the same zones, and reports whether it could. Exchanges make detours.
func (s *search) straighten(n int) bool {
	found, target := slices.Clone(s.steps[n:]), slices.Clone(s.zone)
	if slices.ContainsFunc(found, func(step Step) bool { return step.Reason == Rule || step.Reason == Load }) {
		return false
	}
	_, moves := sum(found)
	for s.undo(n); len(s.steps)-n < moves-1; {
		step, ok := s.toward(target)
		if !ok {
			break
		}
		s.take(step)
	}
	if slices.Equal(s.zone, target) {
		return true
	}
	s.undo(n)
	for _, step := range found {
		s.take(step)
	}
	return false
}

// toward returns a step that takes a pod to its target zone, or else one that makes room for that.
func (s *search) toward(target []int) (Step, bool) {
	blocked := -1
	for pod, zone := range target {
		if s.zone[pod] != zone {
			if step, ok := s.stepTo([]int{pod}, zone, Room); ok {
				return step, true
			}
			blocked = zone
		}
	}
	return s.evict(blocked, func(pod int) bool { return target[pod] == blocked })
}

// evict returns the cheapest step that takes a pod out of a zone, other than those to keep.
func (s *search) evict(zone int, keep func(pod int) bool) (Step, bool) {
	var steps []Step
	s.Spend(len(s.zone) / 8)
	for pod, at := range s.zone {
		if p := &s.Pods[pod]; at == zone && p.Movable && (p.Request != Amount{} || p.Use != Amount{}) && !keep(pod) {
			if step, ok := s.propose([]int{pod}, Room); ok {
				steps = append(steps, step)
			}
		}
	}
	if len(steps) == 0 {
		return Step{}, false
	}
	return slices.MaxFunc(steps, byNet), true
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
