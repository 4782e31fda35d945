package route

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"os"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
)

// Routes of a whole mesh, as Set and the operations of a move decide them, while a pod moves around at random: nodes hear of the
// owners late, their agents restart, moves are aborted or returned, and the next begins before all is cleaned up.
func TestNoOrderOfEventsMakesALoop(t *testing.T) {
	seeds, from := uint64(1000), uint64(1)
	if one, err := strconv.ParseUint(os.Getenv("SEED"), 10, 64); err == nil {
		seeds, from = 1, one
	}
	for seed := from; seed < from+seeds; seed++ {
		s := newRouted(t, seed)
		for range 100 {
			s.step()
			s.check(false)
		}
		s.converge()
		s.check(true)
		s.remove()
	}
}

// The check can fail: a place that is removed before its source has called its packets back sends them round.
func TestTheSimulationFindsALoop(t *testing.T) {
	s := newRouted(t, 1)
	a, b := s.nodes[0], s.nodes[1]
	s.place(a, localState{device: simDevice, diverted: b.underlay})
	s.place(b, localState{device: simDevice, diverted: a.underlay})
	_, looped := s.follow(a)
	require.True(t, looped)
}

const (
	simDevice  = 9 // of the pod, at each host
	simOverlay = 7
)

// routed is a mesh with one pod.
type routed struct {
	t     *testing.T
	seed  uint64
	dice  *rand.Rand
	nodes []*routedNode
	log   []string // owners of the pod, as they were committed
	move  *routedMove
	did   []deed
}

// deed is what has happened, in words once somebody wants to read it.
type deed struct {
	format string
	args   []any
}

func (d deed) String() string { return "\n" + fmt.Sprintf(d.format, d.args...) }

// routedNode is a host: what its agent knows, and what its kernel has.
type routedNode struct {
	cfg        Config
	underlay   netip.Addr
	heard      int // of the log
	index      index
	localState localState
	here, mesh hop
	leaving    bool // its copy of the pod is to be destroyed once it has heard of the pod's new owner
}

// routedMove is a move that goes on.
type routedMove struct {
	source, target *routedNode
	next           func()
}

func newRouted(t *testing.T, seed uint64) *routed {
	s := &routed{t: t, seed: seed, dice: rand.New(rand.NewPCG(seed, 0))}
	for i := range 3 + s.dice.IntN(3) {
		underlay := netip.AddrFrom4([4]byte{10, 77, byte(i + 1), 1})
		n := &routedNode{underlay: underlay, cfg: Config{Node: fmt.Sprint("n", i), Underlay: underlay, PodCIDR: plain.PodCIDR}}
		s.nodes = append(s.nodes, n)
	}
	s.commit(s.nodes[0])
	for _, n := range s.nodes {
		s.hear(n)
	}
	s.place(s.nodes[0], localState{device: simDevice})
	return s
}

// step lets one thing happen.
func (s *routed) step() {
	n := s.nodes[s.dice.IntN(len(s.nodes))]
	switch dice := s.dice.IntN(10); {
	case dice < 4:
		s.hear(n)
	case dice == 4:
		s.restart(n)
	case n.leaving && n.heard == len(s.log):
		s.note("%s removes its copy", n.cfg.Node)
		n.leaving = false
		s.place(n, n.localState.left())
	case s.move != nil:
		s.move.next()
	default:
		s.begin(n)
	}
}

func (s *routed) note(format string, args ...any) {
	s.did = append(s.did, deed{format, args})
}

func (s *routed) commit(owner *routedNode) { s.log = append(s.log, owner.cfg.Node) }

// hear brings a node some of the news, and has it set its routes, as every agent does at each change and from time to time.
func (s *routed) hear(n *routedNode) {
	n.heard += s.dice.IntN(len(s.log) - n.heard + 1)
	if n.heard == 0 {
		n.heard = 1
	}
	s.set(n, []Pod{{UID: "u", Addr: pod, Node: s.log[n.heard-1]}})
}

// learn brings a node all news: who takes part in a move acts on what was committed, and so has heard of it.
func (s *routed) learn(n *routedNode) {
	n.heard = len(s.log)
	s.hear(n)
}

func (s *routed) set(n *routedNode, pods []Pod) {
	var d Desired
	for _, peer := range s.nodes {
		d.Peers = append(d.Peers, Peer{peer.cfg.Node, peer.underlay})
	}
	d.Pods = pods
	x, err := d.index(n.cfg)
	require.NoError(s.t, err)
	s.note("%s sets routes for %v", n.cfg.Node, pods)
	n.index = x
	s.place(n, x.remember(pod, n.localState))
}

// place is what each operation ends with: the routes that follow.
func (s *routed) place(n *routedNode, now localState) {
	n.localState = now
	n.here, n.mesh = n.index.hops(pod, simOverlay, now)
}

// restart loses what an agent only remembers. What the alias of the pod's device and the kernel's routes say is read back.
func (s *routed) restart(n *routedNode) {
	s.note("the agent of %s restarts", n.cfg.Node)
	if n.localState.device == 0 {
		n.localState = localState{sentOn: n.here.via}
	}
	s.hear(n)
}

// begin starts a move from the pod's owner to n.
func (s *routed) begin(n *routedNode) {
	source := s.owner()
	if n == source || n.localState.device != 0 || source.heard < len(s.log) {
		return // what an earlier move left there is still being removed, or the owner doesn't know yet that it is one
	}
	s.note("%s moves to %s, which holds", source.cfg.Node, n.cfg.Node)
	m := &routedMove{source: source, target: n}
	m.next = func() { s.divert(m) }
	s.move = m
	s.learn(n)
	s.place(n, localState{device: simDevice})
}

func (s *routed) owner() *routedNode {
	for _, n := range s.nodes {
		if n.cfg.Node == s.log[len(s.log)-1] {
			return n
		}
	}
	panic("the owner is no node")
}

func (s *routed) divert(m *routedMove) {
	if s.dice.IntN(5) == 0 {
		s.note("aborted before the freeze")
		m.next = func() { s.discard(m, s.dice.IntN(2) == 0) }
		return
	}
	s.note("%s diverts", m.source.cfg.Node)
	s.place(m.source, localState{device: simDevice, diverted: m.target.underlay})
	m.next = func() {
		switch s.dice.IntN(3) {
		case 0:
			s.note("aborted")
			m.next = func() { s.callBack(m) }
		case 1:
			s.note("activated")
			s.commit(m.target)
			m.next = func() { s.complete(m) }
		case 2:
			s.note("activated, and returned")
			s.commit(m.target)
			s.commit(m.source)
			m.next = func() { s.callBack(m) }
		}
	}
}

func (s *routed) complete(m *routedMove) {
	s.note("released and completed")
	m.source.leaving = true
	s.move = nil
}

// callBack is how a pod goes on at its source.
func (s *routed) callBack(m *routedMove) {
	s.learn(m.source)
	s.note("%s calls its packets back", m.source.cfg.Node)
	s.place(m.source, localState{device: simDevice})
	m.next = func() { s.discard(m, s.dice.IntN(4) > 0) }
}

// discard ends what is at the target, which was asked for what it held, or not in time.
func (s *routed) discard(m *routedMove, asked bool) {
	s.learn(m.target)
	if asked {
		s.note("%s hands back", m.target.cfg.Node)
		s.place(m.target, localState{device: simDevice, diverted: m.source.underlay})
	}
	m.next = func() {
		s.note("%s discards", m.target.cfg.Node)
		s.place(m.target, m.target.localState.left())
		s.move = nil
	}
}

// follow goes the way of a packet that a host sends to the pod, and returns where it ends; nil if it is dropped.
func (s *routed) follow(from *routedNode) (end *routedNode, looped bool) {
	seen := map[*routedNode]bool{}
	at, next := from, from.mesh
	for next.device == simOverlay {
		for _, n := range s.nodes {
			if n.underlay == next.via {
				at = n
			}
		}
		if seen[at] {
			return nil, true
		}
		seen[at] = true
		next = at.here
	}
	if next.device == simDevice {
		return at, false
	}
	return nil, false
}

func (s *routed) check(settled bool) {
	for _, n := range s.nodes {
		end, looped := s.follow(n)
		if looped || settled && end != s.owner() {
			require.FailNow(s.t, "wrong way", "seed %d: a packet from %s goes round: %t, ends at %v: %v", s.seed, n.cfg.Node, looped, end,
				s.did[max(0, len(s.did)-40):])
		}
	}
}

// converge lets all come to its end, and all nodes hear of it.
func (s *routed) converge() {
	for s.move != nil {
		s.move.next()
		s.check(false)
	}
	for _, n := range s.nodes {
		s.learn(n)
		if n.leaving {
			n.leaving = false
			s.place(n, n.localState.left())
		}
		s.check(false)
	}
}

// remove removes the pod from the mesh, which leaves nothing anywhere.
func (s *routed) remove() {
	s.place(s.owner(), s.owner().localState.left())
	for _, n := range s.nodes {
		s.set(n, nil)
		require.Equal(s.t, [2]hop{}, [2]hop{n.here, n.mesh}, "seed %d: left at %s", s.seed, n.cfg.Node)
		require.Equal(s.t, localState{}, n.localState, "seed %d: left at %s", s.seed, n.cfg.Node)
	}
}
