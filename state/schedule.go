package state

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/drover-mesh/drover/state/internal/table"
)

// A Request asks where a pod may run.
type Request struct {
	// Pod is the pod to move, or nil for a new pod.
	Pod *Pod
	// Needs are the needs of a new pod. They are ignored if Pod is set.
	Needs Needs
	// Manifest is that of a new pod. Affinity and spread rules match its namespace and labels. It is ignored if Pod is set.
	Manifest json.RawMessage
	// To restricts the choice to a node, or else to a site of that name. "" means any node.
	To string
	// Ready returns why a node can't take a pod right now, or "". It supplies what the committed state doesn't know, such as
	// liveness. If it is nil, all nodes are ready.
	Ready func(node string) (why string)
	// Planned maps pod UIDs to the nodes that they are about to move to. They use capacity there, although nothing is committed
	// yet.
	Planned map[string]string
	// Fresh means that the pod restarts from its image, so CPU features and the CRIU version don't matter.
	Fresh bool
	// Open names a node to treat as uncordoned, or is "".
	Open string
	// Exclude lists nodes that must not be chosen, each with a reason.
	Exclude map[string]string
	// NoImage lists the architectures for which a new pod's images can't be had, each with a reason.
	NoImage map[string]string
	// Measured is what the mesh has observed, if anything. Without its RTT, latency bounds are not checked.
	Measured Measurements
	// Recovery is for a failover or a standby. The outage itself takes round-trip times away, so an unknown one only ranks a node lower.
	Recovery bool

	lost []string // the nodes whose pods are being failed over
}

// A Decision says where a pod may run, and why.
type Decision struct {
	// Node is the best node that fits, or "".
	Node string
	// Nodes are all candidates: those that fit, best first, and then the others by name. It is empty if Request.To names no node
	// or site.
	Nodes []Fit
}

// A Fit is the result for one node.
type Fit struct {
	Node string
	Site string
	// Fits means that the pod may run there.
	Fits bool
	// Score is the percentage of the node that would remain free. It is 0 if the pod doesn't fit.
	Score int
	// Reasons lists all reasons why the pod doesn't fit, or explains the score.
	Reasons []string
	// Terms adjust the score by what was measured, see [Fit.Total].
	Terms []Term

	alarmed    bool
	hasStandby bool // the pod can move there in seconds
	sameSite   bool // as the pod's current node
	pods       int
	preference int // see verdict
	crowding   crowding
	succeeds   bool // a new pod would take over from an outdated one there
}

// Schedule chooses a node for a pod. Among the nodes that pass every filter, it prefers the one with the pod's standby, then the
// one that its placement rules prefer, the fewest of its replicas, its predecessor's, the highest total score, the pod's current site,
// fewer pods, and finally the first name.
// Nodes with an alarm come last. It is deterministic.
//
// It only knows the view and the request. The preflight of a move finds out whether the node can really take a running pod.
func Schedule(v View, r Request) Decision {
	s := newScheduler(v, r)
	s.rules, s.seen = s.placementRules(), s.observe()
	s.taken = v.allocations(s.uid(), r.Planned)
	var d Decision
	for _, n := range v.candidates(r.To) {
		d.Nodes = append(d.Nodes, s.fit(n))
	}
	s.noteReplicas(d.Nodes)
	slices.SortStableFunc(d.Nodes, func(a, b Fit) int {
		return cmp.Or(trueFirst(a.Fits, b.Fits), trueFirst(b.alarmed, a.alarmed), trueFirst(a.hasStandby, b.hasStandby),
			b.preference-a.preference, a.crowding.compare(b.crowding), trueFirst(a.succeeds, b.succeeds),
			cmp.Compare(b.Total(), a.Total()), trueFirst(a.sameSite, b.sameSite), a.pods-b.pods)
	})
	if len(d.Nodes) > 0 && d.Nodes[0].Fits {
		d.Node = d.Nodes[0].Node
	}
	return d
}

// trueFirst compares two booleans so that true sorts first.
func trueFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return -1
	}
	return 1
}

// scheduler makes one decision.
type scheduler struct {
	Request
	view  View
	meta  podMeta
	rules []rule
	seen  observed
	from  Node                  // the pod's current node; zero for a new pod
	taken map[string]Allocation // by node, without the pod

	knownDomains map[string]map[string]string // caches domains, unless it is nil
}

func newScheduler(v View, r Request) scheduler {
	s := scheduler{Request: r, view: v}
	if r.Pod == nil {
		s.meta = metaOf(r.Manifest)
		return s
	}
	s.Needs, s.from = r.Pod.held(), table.At(v.t.nodes, r.Pod.Node)
	if r.Fresh { // it starts awake
		s.Needs = r.Pod.Needs
	}
	s.meta = v.metaFor(*r.Pod)
	return s
}

// candidates returns the node with that name, or else the nodes of that site. "" means all nodes.
func (v View) candidates(to string) []Node {
	if to == "" {
		return v.Nodes()
	}
	if n, ok := v.Node(to); ok {
		return []Node{n}
	}
	return v.NodesAt(to)
}

// uid is "" for a new pod.
func (s scheduler) uid() string {
	if s.Pod == nil {
		return ""
	}
	return s.Pod.UID
}

func (s scheduler) fit(n Node) Fit {
	f := Fit{Node: n.Name, Site: n.Site}
	taken := s.taken[n.Name]
	for _, filter := range filters() {
		f.Reasons = append(f.Reasons, filter(s, n, taken)...)
	}
	ruled := judge(n, s.rules)
	if f.Reasons = append(f.Reasons, ruled.against...); len(f.Reasons) > 0 {
		return f
	}
	taken.add(s.Needs)
	f.Fits, f.sameSite, f.pods = true, n.Site == s.from.Site, taken.Pods
	f.Score, f.Reasons = freeShare(n, taken)
	f.Terms = s.terms(n, taken)
	f.preference, f.Reasons = ruled.points, append(f.Reasons, ruled.notes...)
	if f.alarmed = n.Alarmed(); f.alarmed {
		f.Reasons = append(f.Reasons, "it has an alarm")
	}
	if f.hasStandby = !s.Fresh && s.Pod != nil && s.Pod.Standby != nil && s.Pod.Standby.Node == n.Name; f.hasStandby {
		f.Reasons = append(f.Reasons, "it has the pod's standby")
	}
	return f
}

// freeShare returns the percentage of the node that would remain free, as the mean of CPU and memory.
func freeShare(n Node, taken Allocation) (int, []string) {
	if n.Capacity.CPU <= 0 || n.Capacity.Memory <= 0 {
		return 0, []string{fmt.Sprintf("%s with it; the node has not said what it has", count(taken.Pods, "pod"))}
	}
	cpu, memory := percent(taken.scored.CPU, n.Capacity.CPU), percent(taken.scored.Memory, n.Capacity.Memory)
	return 100 - (cpu+memory+1)/2, []string{
		fmt.Sprintf("%s with it, taking %d %% of the CPU and %d %% of the memory", count(taken.Pods, "pod"), cpu, memory),
	}
}

// percent returns part as a rounded percentage of whole, at most 100.
func percent(part, whole int64) int { return min(100, int(100*float64(part)/float64(whole)+0.5)) }

func count(n int, what string) string {
	if n == 1 {
		return "1 " + what
	}
	return fmt.Sprintf("%d %ss", n, what)
}
