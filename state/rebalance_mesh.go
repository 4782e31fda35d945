package state

import (
	"math"
	"slices"
	"time"

	"github.com/drover-mesh/drover/state/internal/score"
	"github.com/drover-mesh/drover/state/internal/table"
)

const (
	// zoneRadius is the round trip within a site, and minDistance that between sites, below which differences are noise.
	zoneRadius  = 5 * time.Millisecond
	minDistance = time.Millisecond
	// A move must save minSaving milliseconds per second, and on top of that its own duration within payback.
	minSaving = 5
	payback   = 10 * time.Minute
	// maxWork ends a search after a few seconds. A count keeps it deterministic, which a clock would not.
	maxWork = 300_000_000
)

// rebalanceMesh presents a view to the search, which knows nodes and pods by their index. The index len(pods)+i stands for the
// clients that enter at node i.
type rebalanceMesh struct {
	RebalanceRequest
	nodes               []Node
	pods                []Pod // where the steps so far leave them
	metas               []podMeta
	nodeIndex, podIndex map[string]int
	down                []bool // by node
	zoneOf              []int  // by node
	zones               []int  // the node that stands for each zone
	flows               []flow
	flowsOf             map[int][]flow
	watchers            []int            // the pods with affinity or spread rules, which the moves of others can break
	watched             map[int][]int    // caches watchersOf
	boundTo             map[string]bool  // the names in latency bounds
	tightBounds         bool             // some bound is so low that the node within a zone matters
	relatives           map[int]*indexes // caches relativesOf
	domains             map[string]map[string]string

	draft *Machine
	stale []int // the pods whose moves draft lacks: most meshes have no rule that needs them
	work  int
}

type flow struct {
	score.Edge
	bytes float64
}

func newRebalanceMesh(v View, r RebalanceRequest) *rebalanceMesh {
	m := &rebalanceMesh{
		RebalanceRequest: r, nodes: v.Nodes(), draft: v.draft(),
		nodeIndex: map[string]int{}, podIndex: map[string]int{}, flowsOf: map[int][]flow{}, watched: map[int][]int{}, boundTo: map[string]bool{},
		relatives: map[int]*indexes{}, domains: map[string]map[string]string{},
	}
	for i, n := range m.nodes {
		m.nodeIndex[n.Name] = i
		m.down = append(m.down, r.Ready != nil && r.Ready(n.Name) != "")
		m.zoneOf = append(m.zoneOf, m.findZone(i))
	}
	m.pods = slices.DeleteFunc(v.Pods(), func(p Pod) bool { return !table.Has(v.t.nodes, p.Node) })
	for i, pod := range m.pods {
		m.podIndex[pod.Name] = i
		m.metas = append(m.metas, table.At(v.t.podMeta, pod.Name))
		for _, b := range m.metas[i].policy.MaxLatency {
			m.boundTo[b.Pod], m.boundTo[QualifiedName(m.metas[i].Namespace, b.Pod)] = true, true
			m.tightBounds = m.tightBounds || b.Max < zoneRadius
		}
		if p := pod.Needs.placement(); len(p.Pods)+len(p.Spread) > 0 && !pod.Deleting {
			m.watchers = append(m.watchers, i)
		}
	}
	return m
}

// findZone returns the zone of a node, which is new unless an earlier node of its site is near. A node whose round trips are not
// known, such as one with an old agent, does not stand for others.
func (m *rebalanceMesh) findZone(node int) int {
	n := &m.nodes[node]
	for zone, first := range m.zones {
		if m.nodes[first].Site == n.Site && !m.down[first] && m.Measured.RTT != nil {
			if rtt, known := m.Measured.RTT(m.nodes[first].Name, n.Name); known && rtt < zoneRadius {
				return zone
			}
		}
	}
	m.zones = append(m.zones, node)
	return len(m.zones) - 1
}

func (m *rebalanceMesh) selects(pod Pod) bool {
	return !pod.Deleting && !pod.Stopped && pod.Migration == "" && (m.Only == nil || m.Only(pod))
}

func (m *rebalanceMesh) movable(pod Pod) bool {
	i, known := m.podIndex[pod.Name]
	return known && m.selects(pod) && pod.Needs.Pinned == "" && !pod.Needs.Daemon && !m.metas[i].stays && !m.down[m.nodeIndex[pod.Node]]
}

func (r Resources) amount() score.Amount { return score.Amount{r.CPU, r.Memory} }

// problem returns the nodes, pods and edges of the search, and fills in the flows.
func (m *rebalanceMesh) problem() score.Problem {
	p, v := score.Problem{Mesh: m}, m.view()
	s := newScheduler(v, Request{Measured: m.Measured})
	for i, pod := range m.pods {
		use, movable := m.Measured.Use[pod.Name], m.movable(pod)
		p.Pods = append(p.Pods, score.Pod{
			Node: m.nodeIndex[s.destination(pod)], Request: pod.held().requests().amount(), Use: use.peak().amount(),
			Bytes: use.stateBytes(), Movable: movable, Misplaced: movable && m.Misplaced(i),
		})
	}
	used := s.observe().used
	for i, n := range m.nodes {
		p.Pods = append(p.Pods, score.Pod{Node: i})
		p.Nodes = append(p.Nodes, score.Node{
			Zone: m.zoneOf[i], Capacity: n.Capacity.amount(), Requested: table.At(v.t.usage, n.Name).Requested.amount(), Used: used[n.Name].amount(),
			Open: !m.down[i] && !n.Cordoned && !n.Alarmed(),
		})
	}
	for _, t := range m.Measured.Traffic {
		a, knownA := m.podIndex[t.Pod]
		b, knownB := m.podIndex[t.Peer]
		if t.Peer == "" {
			b, knownB = m.nodeIndex[t.Via]
			b += len(m.pods)
		}
		if knownA && knownB && t.roundTrips() > 0 && !m.down[p.Pods[a].Node] && !m.down[p.Pods[b].Node] {
			f := flow{score.Edge{A: a, B: b, RoundTrips: t.roundTrips()}, t.Bytes}
			m.flows, m.flowsOf[a], m.flowsOf[b] = append(m.flows, f), append(m.flowsOf[a], f), append(m.flowsOf[b], f)
			p.Edges = append(p.Edges, f.Edge)
		}
	}
	p.Edges = append(p.Edges, m.ties()...)
	m.work = 0 // or a mesh with very many rules would never get a step
	return p
}

// RTT implements [score.Mesh]. It is the same in both directions, or a move and its reverse could both gain.
func (m *rebalanceMesh) RTT(a, b int) float64 {
	switch rtt, known := m.Measured.between(m.nodes[m.zones[min(a, b)]], m.nodes[m.zones[max(a, b)]]); {
	case !known:
		return math.NaN()
	case rtt < minDistance:
		return 0
	default:
		return milliseconds(rtt)
	}
}

// Price implements [score.Mesh].
func (m *rebalanceMesh) Price(move score.Move) float64 {
	m.Spend(lookupWork)
	d := m.Measured.moveTime(m.Measured.Use[m.pods[move.Pod].Name].stateBytes(), m.nodes[move.From].Name, m.nodes[move.To].Name)
	return minSaving + milliseconds(d)/payback.Seconds()
}

// Apply implements [score.Mesh].
func (m *rebalanceMesh) Apply(moves []score.Move) {
	for _, move := range moves {
		m.pods[move.Pod].Node = m.nodes[move.To].Name
		m.stale = append(m.stale, move.Pod)
	}
}

// Spend implements [score.Mesh].
func (m *rebalanceMesh) Spend(work int) bool {
	m.work = min(m.work+work, maxWork)
	return m.work < maxWork
}

// view returns the state after the steps so far.
func (m *rebalanceMesh) view() View {
	for _, i := range m.stale {
		m.Spend(writeWork)
		m.draft.putPod(m.pods[i])
		m.draft.placeVolumes(m.pods[i])
	}
	m.stale = m.stale[:0]
	return m.draft.View()
}
