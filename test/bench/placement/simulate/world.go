package simulate

import (
	"math"
	"math/rand/v2"
	"slices"
)

const (
	lanRTT    = 0.3 // ms between two nodes of a site
	callBytes = 4 << 10
)

// A world is a mesh and its load. All pods have the same size. A placement is the node of each pod.
type world struct {
	rtt      Matrix
	site     []int // by node
	slots    []int // by node
	links    [][]link
	requests float64 // per second, of all clients
}

// A link is a pod's traffic with another pod, which has the same link, or with the clients at a node.
type link struct {
	peer, via int // peer is -1 for clients
	calls     float64
}

func newWorld(o Options, rng *rand.Rand) *world {
	w := &world{rtt: o.RTT, slots: make([]int, o.Nodes)}
	sites := rng.Perm(len(o.RTT))
	for node := range o.Nodes {
		w.site = append(w.site, sites[node%len(sites)])
	}
	for slot := range int(math.Ceil(float64(o.Pods) / (1 - o.Spare))) {
		w.slots[slot%o.Nodes]++
	}
	for graphs := callGraphs(); len(w.links) < o.Pods; {
		w.addApplication(graphs[rng.IntN(len(graphs))], min(o.Pods-len(w.links), max(4, o.Pods/2)), rng)
	}
	return w
}

// addApplication adds the first services of a graph, up to limit, with clients at three random nodes.
func (w *world) addApplication(graph []call, limit int, rng *rand.Rand) {
	first, rate, names := len(w.links), 10*math.Pow(20, rng.Float64()), []string{graph[0].from}
	w.requests += rate
	w.links = append(w.links, nil)
	for _, share := range []float64{0.7, 0.2, 0.1} {
		w.links[first] = append(w.links[first], link{peer: -1, via: rng.IntN(len(w.site)), calls: share * rate})
	}
	for _, c := range graph {
		if !slices.Contains(names, c.to) && len(names) < limit {
			names, w.links = append(names, c.to), append(w.links, nil)
		}
		if a, b := slices.Index(names, c.from), slices.Index(names, c.to); a >= 0 && b >= 0 {
			w.links[first+a] = append(w.links[first+a], link{peer: first + b, calls: c.times * rate})
			w.links[first+b] = append(w.links[first+b], link{peer: first + a, calls: c.times * rate})
		}
	}
}

func (w *world) between(a, b int) float64 {
	if a != b && w.site[a] == w.site[b] {
		return lanRTT
	}
	return w.rtt[w.site[a]][w.site[b]]
}

func (l link) end(at []int) int {
	if l.peer < 0 {
		return l.via
	}
	return at[l.peer]
}

// latency returns what a pod at a node adds to the mean latency, with its clients and the pods that at has placed.
func (w *world) latency(pod, node int, at []int) (ms float64) {
	for _, l := range w.links[pod] {
		if l.peer < len(at) {
			ms += l.calls * w.between(node, l.end(at))
		}
	}
	return ms / w.requests
}

// judge measures a placement without any of the planner's code.
func (w *world) judge(name string, at []int, moves int) Strategy {
	s := Strategy{Name: name, Moves: moves}
	for pod, node := range at {
		s.MeanLatencyMS += w.latency(pod, node, at[:pod])
		for _, l := range w.links[pod] {
			if l.peer < pod && w.site[node] != w.site[l.end(at)] {
				s.CrossSiteBytes += int64(l.calls * callBytes)
			}
		}
	}
	return s
}

func (w *world) free(at []int) []int {
	free := slices.Clone(w.slots)
	for _, node := range at {
		free[node]--
	}
	return free
}
