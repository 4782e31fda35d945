// Package score finds moves that lower the time for which pods and their clients wait on the network.
//
// The score of a placement is its delay: the sum over all edges of round trips per second times the round-trip time, in
// milliseconds per second. Minimizing it is NP-hard, so [Solve] is a local search. It is deterministic.
package score

// An Amount is CPU and memory.
type Amount [2]int64

// A Node holds pods. A capacity of 0 is unlimited.
type Node struct {
	// Zone numbers a set of nodes with no distance between them, from 0.
	Zone                      int
	Capacity, Requested, Used Amount
	// Open means that the node accepts pods.
	Open bool
}

// A Pod is an end of edges. Outside clients are a pod that is not movable.
type Pod struct {
	Node         int
	Request, Use Amount
	// Bytes is what a move sends.
	Bytes   int64
	Movable bool
	// Misplaced is what the [Mesh] says at the start.
	Misplaced bool
}

// An Edge joins two pods.
type Edge struct {
	A, B int
	// RoundTrips is per second.
	RoundTrips float64
	// Tied means that a rule may keep either pod from moving alone.
	Tied bool
}

// A Move takes a pod from one node to another.
type Move struct{ Pod, From, To int }

// A Reason says why a step is taken.
type Reason int

// The reasons for a step. Only a step for Latency always gains.
const (
	Latency Reason = iota
	Rule
	Load
	Room
)

// A Step is a set of moves that happen together.
type Step struct {
	Moves  []Move
	Reason Reason
	// Gain is the delay that the step saves.
	Gain float64

	net float64 // the gain less the price of the moves
}

// A Mesh answers for all that the search doesn't model. It follows the placement through Apply.
type Mesh interface {
	// RTT returns the milliseconds between two zones, or NaN.
	RTT(a, b int) float64
	// Price returns the delay that a move must save to be worth it.
	Price(Move) float64
	// Filter returns a test for the nodes that may take a pod, after these moves of the same step.
	Filter(pod int, earlier []Move) func(node int) bool
	// Accepts reports whether a whole step keeps the rules, and if not, whether other nodes of the zone might.
	Accepts(Step) (ok, retry bool)
	// Misplaced reports whether a pod breaks a rule that a move should repair.
	Misplaced(pod int) bool
	Apply([]Move)
	// Spend counts work, in units of about one edge visited, and reports whether the search may go on.
	Spend(work int) bool
}

// A Problem is a placement to improve.
type Problem struct {
	Mesh
	Nodes []Node
	Pods  []Pod
	Edges []Edge
	// MinGain is the share of its pods' delay that a step must save.
	MinGain float64
	// Hot is the share of a node in use above which pods leave it. Warm is the lower one up to which moves may fill it.
	Hot, Warm float64
	// MaxSet limits the moves of a step. MaxMoves and MaxBytes limit all steps together.
	MaxSet, MaxMoves int
	MaxBytes         int64
	// Direct moves no pod twice, and none only to make room.
	Direct bool
}

func (n *Node) add(p Pod, sign int64) {
	for r := range n.Capacity {
		n.Requested[r] += sign * p.Request[r]
		n.Used[r] += sign * p.Use[r]
	}
}

// fullness returns the share of its scarcer resource that the node would have taken with the pod, and whether the pod fits.
func (n *Node) fullness(p *Pod, warm float64) (share float64, fits bool) {
	for r, capacity := range n.Capacity {
		if capacity == 0 {
			continue
		}
		requested, used := n.Requested[r]+p.Request[r], n.Used[r]+p.Use[r]
		if p.Request[r] > 0 && requested > capacity || float64(used) > warm*float64(capacity) {
			return 0, false
		}
		share = max(share, float64(max(requested, used))/float64(capacity))
	}
	return share, true
}

// minRelief is the share of an overloaded node that a pod must use for its move to help.
const minRelief = 0.02

func (n *Node) overloadedBy(p Pod, hot float64) bool {
	for r, capacity := range n.Capacity {
		if c := float64(capacity); c > 0 && float64(n.Used[r]) > hot*c && float64(p.Use[r]) >= minRelief*c {
			return true
		}
	}
	return false
}
