package score

import (
	"cmp"
	"math"
	"slices"
)

// search is a problem as it stands after its steps: nodes, pods and budgets are kept up to date.
type search struct {
	Problem
	steps     []Step
	zone      []int    // by pod
	edgesOf   [][]Edge // by pod, which is A
	misplaced []bool   // by pod
	open      [][]int  // nodes, by zone
	rtt       [][]float64

	member []bool    // scratch space of eachEdge
	after  []float64 // scratch space of options
}

// Solve returns steps to take in order. Each fits the nodes and keeps the rules, so a plan may end after any of them. It modifies
// the problem's slices.
func Solve(p Problem) []Step {
	s := newSearch(p)
	for { // a straightened plan ends on other nodes of the same zones, which may allow more
		if n := s.improve(); n >= len(s.steps) || !s.straighten(n) {
			return s.steps
		}
	}
}

// improve takes steps until none is left. It returns how many there were when it first tried an exchange.
func (s *search) improve() int {
	firstExchange := math.MaxInt
	for taken := -1; taken < len(s.steps) && s.MaxMoves > 0 && s.Spend(1); {
		taken = len(s.steps)
		sets := s.sets()
		for _, why := range []Reason{Rule, Load, Latency} {
			s.descend(sets, why)
		}
		if taken == len(s.steps) && !s.Direct {
			firstExchange = min(firstExchange, taken)
			if s.makeRoom(sets, false); taken == len(s.steps) && len(sets) <= maxNestedSets {
				s.makeRoom(sets, true)
			}
		}
	}
	return firstExchange
}

func newSearch(p Problem) *search {
	zones, pods := 0, len(p.Pods)
	for _, n := range p.Nodes {
		zones = max(zones, n.Zone+1)
	}
	s := &search{
		Problem: p, zone: make([]int, pods), edgesOf: make([][]Edge, pods), misplaced: make([]bool, pods), member: make([]bool, pods),
		open: make([][]int, zones), rtt: make([][]float64, zones), after: make([]float64, zones),
	}
	for i, n := range p.Nodes {
		if n.Open {
			s.open[n.Zone] = append(s.open[n.Zone], i)
		}
	}
	for i, pod := range p.Pods {
		s.zone[i], s.misplaced[i] = p.Nodes[pod.Node].Zone, pod.Movable && pod.Misplaced
	}
	slices.SortFunc(s.Edges, strongestFirst)
	for _, e := range s.Edges {
		if e.RoundTrips > 0 {
			s.edgesOf[e.A] = append(s.edgesOf[e.A], e)
			s.edgesOf[e.B] = append(s.edgesOf[e.B], Edge{A: e.B, B: e.A, RoundTrips: e.RoundTrips})
		}
	}
	return s
}

// maxCompared is how many steps are compared before one is taken, so that a search with costly rules makes progress.
const maxCompared = 64

// descend takes the sets' steps, the best one first. A set is assessed again only when it reaches the head of the queue.
func (s *search) descend(sets [][]int, why Reason) {
	type entry struct {
		set   int
		value float64
	}
	order := func(a, b entry) int { return cmp.Or(cmp.Compare(a.value, b.value), b.set-a.set) }
	var queue []entry
	for i, set := range sets {
		if s.concerns(set, why) && s.Spend(1) {
			if options := s.options(set, why); len(options) > 0 {
				queue = append(queue, entry{i, options[0].gain})
			}
		}
	}
	slices.SortFunc(queue, order)
	var compared []Step
	for len(queue) > 0 && s.MaxMoves > 0 && s.Spend(1) {
		head := queue[len(queue)-1]
		if queue = queue[:len(queue)-1]; !s.concerns(sets[head.set], why) {
			continue
		}
		step, ok := s.propose(sets[head.set], why)
		if !ok {
			continue
		}
		head.value, compared = step.net, append(compared, step)
		if i, _ := slices.BinarySearchFunc(queue, head, order); i < len(queue) {
			queue = slices.Insert(queue, i, head)
			if len(compared) < maxCompared {
				continue
			}
		}
		s.take(slices.MaxFunc(compared, byNet))
		compared = compared[:0]
	}
}

func byNet(a, b Step) int { return cmp.Compare(a.net, b.net) }

func (s *search) concerns(set []int, why Reason) bool {
	if why == Rule { // the move of another pod may have repaired a rule
		for _, pod := range set {
			s.misplaced[pod] = s.misplaced[pod] && s.Misplaced(pod)
		}
	}
	return why == Latency || slices.ContainsFunc(set, func(pod int) bool { return s.mustLeave(pod, why) })
}

func (s *search) take(step Step) {
	if step.Reason == Room && step.net > 0 {
		step.Reason = Latency
	}
	s.steps = append(s.steps, step)
	s.shift(step.Moves, 1)
}

// undo takes back all steps but the first n.
func (s *search) undo(n int) {
	for _, step := range slices.Backward(s.steps[n:]) {
		back := make([]Move, len(step.Moves))
		for i, m := range step.Moves {
			back[i] = Move{m.Pod, m.To, m.From}
		}
		s.shift(back, -1)
	}
	s.steps = s.steps[:n]
}

// shift moves pods, and charges the budgets (sign 1) or refunds them (sign -1).
func (s *search) shift(moves []Move, sign int) {
	for _, m := range moves {
		p := &s.Pods[m.Pod]
		s.Nodes[m.From].add(*p, -1)
		s.Nodes[m.To].add(*p, 1)
		p.Node, p.Movable, s.zone[m.Pod] = m.To, !s.Direct, s.Nodes[m.To].Zone
		s.MaxMoves -= sign
		s.MaxBytes -= int64(sign) * p.Bytes
	}
	s.Apply(moves)
}
