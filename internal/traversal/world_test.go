package traversal

import (
	"crypto/ecdh"
	"crypto/rand"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

const (
	wireGuardPort = 51820
	relayPort     = 51822
)

// world is a network in virtual time. Its relays have no sockets, so only hidden nodes talk through them.
type world struct {
	t      testing.TB
	now    time.Time
	nodes  []*node
	flying []flight
	// cut drops packets between two public addresses.
	cut func(a, b netip.Addr) bool
}

type flight struct {
	at       time.Time
	from, to netip.AddrPort
	packet   []byte
}

type node struct {
	Peer
	private []byte
	public  netip.Addr
	delay   time.Duration // to the middle of the network
	down    bool

	relay *Relay

	finder *finder
	due    time.Time
	random bool                      // its router picks a port for each flow
	flows  map[netip.AddrPort]uint16 // the public port, by destination
	got    []time.Time               // of WireGuard's packets
	bytes  int                       // of all others, with their headers
}

func newWorld(t testing.TB) *world {
	return &world{t: t, now: time.Unix(1e9, 0), cut: func(_, _ netip.Addr) bool { return false }}
}

func (w *world) add(name string, delay time.Duration) *node {
	i := byte(len(w.nodes) + 1)
	n := &node{
		Peer:   Peer{Node: name, Addr: netip.AddrFrom4([4]byte{10, 86, 0, i}), Port: wireGuardPort},
		public: netip.AddrFrom4([4]byte{198, 51, i, 1}), delay: delay,
	}
	w.newKey(n)
	w.nodes = append(w.nodes, n)
	return n
}

func (w *world) newKey(n *node) {
	key, err := ecdh.X25519().GenerateKey(rand.Reader)
	require.NoError(w.t, err)
	n.Key, n.private = key.PublicKey().Bytes(), key.Bytes()
}

func (w *world) relay(name string, delay time.Duration) *node {
	n := w.add(name, delay)
	n.Relay, n.Endpoints, n.relay = true, []netip.Addr{n.public}, &Relay{sources: map[netip.AddrPort]*member{}}
	return n
}

func (w *world) hidden(name string, random bool) *node {
	n := w.add(name, 20*time.Millisecond)
	n.Hidden, n.random, n.flows = true, random, map[netip.AddrPort]uint16{}
	n.finder = newFinder(host{
		send:      func(packet []byte, to netip.AddrPort) { n.bytes += len(packet) + 28; w.leave(n, packet, to) },
		keepalive: func([]byte) {},
		locals:    func() []netip.Addr { return []netip.Addr{netip.MustParseAddr("192.168.1.10"), n.Addr} },
		wake: func(by time.Time) {
			if by.Before(n.due) {
				n.due = by
			}
		},
	})
	n.finder.port = wireGuardPort
	return n
}

func (w *world) plan(self *node, without ...*node) Plan {
	end := End{Private: self.private}
	for _, n := range w.nodes {
		if n != self && !slices.Contains(without, n) {
			end.Peers = append(end.Peers, n.Peer)
		}
	}
	return Plan{Node: self.Node, Self: self.Addr, RelayPort: relayPort, Ends: []End{end}, Inner: []netip.Prefix{netip.MustParsePrefix("10.86.0.0/20")}}
}

func (w *world) start() {
	for _, n := range w.nodes {
		if n.Hidden {
			n.finder.set(w.plan(n), w.now)
		} else {
			n.relay.Set(w.plan(n))
		}
	}
}

// leave takes a packet through a hidden node's router.
func (w *world) leave(n *node, packet []byte, to netip.AddrPort) {
	if n.flows[to] == 0 {
		if n.flows[to] = wireGuardPort; n.random {
			n.flows[to] = uint16(1024 + (w.now.UnixMilli()+int64(len(n.flows)))%40000)
		}
	}
	w.fly(n, netip.AddrPortFrom(n.public, n.flows[to]), to, packet)
}

func (w *world) at(public netip.Addr) *node {
	if i := slices.IndexFunc(w.nodes, func(n *node) bool { return n.public == public }); i >= 0 {
		return w.nodes[i]
	}
	return nil
}

func (w *world) fly(sender *node, from, to netip.AddrPort, packet []byte) {
	if n := w.at(to.Addr()); n != nil && !w.cut(from.Addr(), to.Addr()) {
		w.flying = append(w.flying, flight{w.now.Add(sender.delay + n.delay), from, to, slices.Clone(packet)})
	}
}

func (w *world) land(f flight) {
	switch n := w.at(f.to.Addr()); {
	case n == nil || n.down:
	case !n.Hidden:
		if packet, to := n.relay.handle(f.packet, remote{addr: f.from}, w.now); packet != nil {
			w.fly(n, f.to, to.addr, packet)
		}
	case n.flows[f.from] != f.to.Port():
	case n.finder.receive(f.packet, f.from, w.now) != nil:
		n.got = append(n.got, w.now)
	default:
		n.bytes += len(f.packet) + 28
	}
}

func data(size int) []byte { return append([]byte{kindData}, make([]byte, size-1)...) }

func (w *world) send(from, to *node) {
	way, known := from.finder.route(to.Addr, [][]byte{data(100)}, w.now)
	require.True(w.t, known)
	w.leave(from, append(way.header, data(100)...), way.to)
}

// run lets time pass. Pairs of talkers send to each other ten times a second.
func (w *world) run(d time.Duration, talkers ...*node) {
	const step = 5 * time.Millisecond
	for i := range int(d / step) {
		w.now = w.now.Add(step)
		flying := w.flying
		w.flying = nil
		for _, f := range flying {
			if f.at.After(w.now) {
				w.flying = append(w.flying, f)
			} else {
				w.land(f)
			}
		}
		for _, n := range w.nodes {
			if n.Hidden && !n.down && !n.due.After(w.now) {
				n.due = n.finder.tick(w.now)
			}
		}
		for j := 0; j < len(talkers) && i%20 == 0; j++ {
			w.send(talkers[j], talkers[j^1])
		}
	}
}

func (w *world) path(from, to *node) Path {
	all := from.finder.report(w.now)
	return all[slices.IndexFunc(all, func(p Path) bool { return p.Node == to.Node })]
}

// gap lets two nodes talk through a fault, and returns the longest that either has received nothing.
func (w *world) gap(a, b *node, fault func()) (longest time.Duration) {
	a.got, b.got = []time.Time{w.now}, []time.Time{w.now}
	fault()
	w.run(10*time.Second, a, b)
	for _, got := range [][]time.Time{append(a.got, w.now), append(b.got, w.now)} {
		for i := 1; i < len(got); i++ {
			longest = max(longest, got[i].Sub(got[i-1]))
		}
	}
	return longest
}
