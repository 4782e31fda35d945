package score

import (
	"cmp"
	"slices"
)

// sets returns the sets of pods to try as one step, each with its largest pod first. Two pods that talk a lot gain nothing by
// moving alone, so besides single pods there are the clusters of the whole graph and those within each zone.
func (s *search) sets() (sets [][]int) {
	for i, p := range s.Pods {
		if p.Movable {
			sets = append(sets, []int{i})
		}
	}
	sets = slices.Concat(sets, s.clusters(false), s.clusters(true))
	for _, set := range sets {
		slices.SortFunc(set, func(a, b int) int {
			return cmp.Or(slices.Compare(s.Pods[b].Request[:], s.Pods[a].Request[:]), a-b)
		})
	}
	slices.SortFunc(sets, slices.Compare)
	s.Spend(100 * len(sets))
	return slices.CompactFunc(sets, slices.Equal)
}

// clusters joins movable pods along the edges, strongest first, and returns every cluster that forms on the way.
func (s *search) clusters(withinZones bool) (all [][]int) {
	of := make([][]int, len(s.Pods))
	for i := range of {
		of[i] = []int{i}
	}
	for _, e := range s.Edges {
		a, b := of[e.A], of[e.B]
		if a[0] == b[0] || len(a)+len(b) > s.MaxSet || !s.Pods[e.A].Movable || !s.Pods[e.B].Movable ||
			withinZones && s.zone[e.A] != s.zone[e.B] {
			continue
		}
		joined := slices.Concat(a, b)
		for _, pod := range joined {
			of[pod] = joined
		}
		all = append(all, joined)
	}
	return all
}

func strongestFirst(a, b Edge) int {
	switch {
	case a.Tied == b.Tied:
		return cmp.Or(cmp.Compare(b.RoundTrips, a.RoundTrips), a.A-b.A, a.B-b.B)
	case a.Tied:
		return -1
	}
	return 1
}
