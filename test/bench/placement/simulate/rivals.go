package simulate

import (
	"math"
	"math/rand/v2"
	"slices"
)

// spread fills the nodes evenly with pods in random order, as a scheduler does that sees only free resources.
func (w *world) spread(rng *rand.Rand) []int {
	at := rng.Perm(len(w.links))
	for pod := range at {
		at[pod] %= len(w.site)
	}
	return at
}

// nearest returns the node with a free slot that is best for a pod.
func (w *world) nearest(pod int, at, free []int) (best int, least float64) {
	least = math.Inf(1)
	for node, slots := range free {
		if slots > 0 {
			if ms := w.latency(pod, node, at); ms < least {
				best, least = node, ms
			}
		}
	}
	return best, least
}

// greedy moves one pod at a time to its best node until none gains. It knows all traffic and round trips, and its moves cost nothing.
func (w *world) greedy(start []int) (at []int, moves int) {
	at, free := slices.Clone(start), w.free(start)
	for before := -1; before < moves; {
		before = moves
		for pod, from := range at {
			if to, ms := w.nearest(pod, at, free); ms < 0.999*w.latency(pod, from, at) {
				free[from]++
				free[to]--
				at[pod], moves = to, moves+1
			}
		}
	}
	return at, moves
}

// redeploy places each application in turn on an empty mesh, callers first. Running pods can't get there without an outage.
func (w *world) redeploy() (at []int) {
	free := w.free(nil)
	for pod := range w.links {
		node, _ := w.nearest(pod, at, free)
		free[node]--
		at = append(at, node)
	}
	return at
}

// optimum returns the lowest mean latency of any placement, by branch and bound.
func (w *world) optimum() float64 {
	best, free := math.Inf(1), w.free(nil)
	var extend func(at []int, ms float64)
	extend = func(at []int, ms float64) {
		if len(at) == len(w.links) || ms >= best {
			best = min(best, ms)
			return
		}
		for node := range free {
			if free[node] > 0 {
				free[node]--
				extend(append(at, node), ms+w.latency(len(at), node, at))
				free[node]++
			}
		}
	}
	extend(make([]int, 0, len(w.links)), 0)
	return best
}
