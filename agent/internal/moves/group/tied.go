package group

import (
	"slices"

	"github.com/drover-mesh/drover/state"
)

// Partners returns the running candidates that rules tie to p, directly or through each other.
func Partners(v state.View, p state.Pod, candidates []state.Pod) []state.Pod {
	set := []state.Pod{p}
	for i := 0; i < len(set) && len(set) <= state.MaxGroup; i++ {
		for _, other := range candidates {
			if !other.Stopped && v.Tied(set[i], other) && !slices.ContainsFunc(set, func(q state.Pod) bool { return q.UID == other.UID }) {
				set = append(set, other)
			}
		}
	}
	return set[1:]
}

// Together places a pod that fits nowhere alone with its [Partners]. It returns nil if that is needless or does not help.
func Together(v state.View, p state.Pod, candidates []state.Pod, r state.Request) []Member {
	set := append([]state.Pod{p}, Partners(v, p, candidates)...)
	if r.Pod = &p; p.Stopped || len(set) == 1 || len(set) > state.MaxGroup || state.Schedule(v, r).Node != "" {
		return nil
	}
	members, _ := placeSome(v, set, slices.Clone(set), r) // the caller reports why the pod does not fit alone
	return members
}
