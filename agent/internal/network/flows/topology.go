package flows

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/sys/conntrack"
	"github.com/drover-mesh/drover/agent/route"
	"github.com/drover-mesh/drover/state"
)

// The image has a [conntrack.Flow] in JSON on each line.
const (
	imageName    = "conntrack.json"
	maxFlows     = 1 << 16
	maxImageSize = maxFlows * 320
)

// Timeouts of entries, in seconds.
const (
	minTimeout = 120           // outlasts a freeze
	maxTimeout = 5 * 24 * 3600 // the kernel's default for an established connection
	// mirrorTimeout outlasts the clean-up at the other end, unless its agent stays away for that long.
	mirrorTimeout = 3600
)

// topology is the mesh as one pod's flows see it on one node.
type topology struct {
	addrs   []netip.Addr      // of the pod
	host    bool              // it is no kubelet's pod
	egress  bool              // and the mesh masquerades, so every node follows anchors
	self    uint32            // this node as an anchor
	anchors map[uint32]string // the names of the nodes that can be anchors
	routed  []netip.Prefix    // the peers that reach the pod, and that it reaches, wherever it runs
	local   []netip.Prefix    // the pods of this node
	sharing []sharingNode

	sockets   map[route.Connection]bool // of the frozen pod; see [route.Router.Connections]
	oldTarget bool                      // the next node refuses an image with remapped ports or plain TCP flows
}

// anchorOf returns the mark of the connections that must pass through a node. Package route forwards by it.
func anchorOf(n state.Node) uint32 {
	addr := n.Addr.Addr().As16()
	return binary.BigEndian.Uint32(addr[12:])
}

func topologyOf(v state.View, node string, addrs ...netip.Addr) topology {
	t := topology{addrs: addrs, anchors: map[uint32]string{}, routed: []netip.Prefix{v.PodCIDR()}}
	for _, n := range v.Nodes() {
		t.routed = append(t.routed, netip.PrefixFrom(n.Addr.Addr(), 32))
		if k := n.Kubernetes; k != nil {
			t.anchors[anchorOf(n)], t.routed = k.Name, append(t.routed, k.ClusterCIDRs...)
			if n.Name == node {
				t.self, t.local = anchorOf(n), slices.Clone(k.PodCIDRs)
			}
		}
	}
	t.sharing = sharingNodes(v, node)
	for _, n := range t.sharing {
		t.routed = append(t.routed, n.fixed)
	}
	t.routed = slices.Compact(slices.SortedFunc(slices.Values(t.routed), netip.Prefix.Compare))
	for _, p := range v.PodsAt(node) {
		t.local = append(t.local, netip.PrefixFrom(p.Addr, 32))
	}
	return t
}

func within(networks []netip.Prefix, addr netip.Addr) bool {
	return slices.ContainsFunc(networks, func(p netip.Prefix) bool { return p.Contains(addr) })
}

func (t topology) isPod(end netip.AddrPort) bool { return slices.Contains(t.addrs, end.Addr()) }

// sent returns the tuple of the packets that the pod sends.
func (t topology) sent(f conntrack.Flow) conntrack.Tuple {
	if t.isPod(f.Orig.Src) {
		return f.Orig
	}
	return f.Reply
}

// connection returns how the pod's socket knows f.
func (t topology) connection(f conntrack.Flow) route.Connection {
	sent := t.sent(f)
	return route.Connection{Peer: sent.Dst, Port: sent.Src.Port()}
}

// portable reports whether f leads from the pod, through a Service or with another source port, to a backend that answers the pod
// wherever it runs. The NAT of such a flow has to move with the pod.
func (t topology) portable(f conntrack.Flow) bool {
	backend := f.Reply.Src
	return t.isPod(f.Orig.Src) && (f.DNAT() && t.isPod(backend) || f.NAT() && t.isPod(f.Reply.Dst) && within(t.routed, backend.Addr()))
}

// remapped reports whether the kernel has given a portable flow another source port, because an entry had its reply tuple.
func (t topology) remapped(f conntrack.Flow) bool {
	return t.portable(f) && f.SNAT() && !t.isPod(f.Reply.Src)
}

// direct reports whether f is a TCP connection without NAT from the pod to what may be a Service's backend.
func (t topology) direct(f conntrack.Flow) bool {
	return f.Protocol == unix.IPPROTO_TCP && !f.NAT() && t.isPod(f.Orig.Src) && within(t.routed, f.Orig.Dst.Addr())
}

// masqueraded reports whether a host pod has opened f, and this node has given it its own address.
func (t topology) masqueraded(f conntrack.Flow) bool {
	return t.egress && t.isPod(f.Orig.Src) && f.Orig.Src.Addr().Is4() && f.Orig.Src.Addr() != f.Reply.Dst.Addr() && f.SNAT() && !t.portable(f)
}

// anchoredHere reports whether f needs this node's NAT, although the pod's packets are not addressed to this node.
func (t topology) anchoredHere(f conntrack.Flow) bool {
	return t.masqueraded(f) || t.host && keepsClient(f)
}

// keepsClient reports whether this node leads an outside client to a pod, which sees the client's own address.
func keepsClient(f conntrack.Flow) bool { return f.Mark == conntrack.KeptClient && f.DNAT() }

// foreign reports whether another program translates a host pod's flow, in a way that no move can keep.
func (t topology) foreign(f conntrack.Flow) bool {
	if t.isPod(f.Orig.Src) {
		return f.NAT() && !t.portable(f) && !t.masqueraded(f)
	}
	return f.NAT() && !within(t.routed, f.Reply.Dst.Addr()) && !keepsClient(f)
}

// carried returns the entries that the pod's next node needs. It omits plain ones beyond maxFlows, which packets can create again.
func (t topology) carried(flows []conntrack.Flow) (all []conntrack.Flow, omitted int) {
	var plain []conntrack.Flow
	for _, f := range flows {
		if f, needed := t.carry(f); needed && f.Mark == 0 && !f.NAT() {
			plain = append(plain, f)
		} else if needed {
			all = append(all, f)
		}
	}
	room := min(len(plain), max(maxFlows-len(all), 0))
	return append(all, plain[:room]...), len(plain) - room
}

// carry returns the entry that the pod's next node needs for an entry of this node, if it needs one. Unless the flow is portable,
// that is an entry without NAT. Its mark, if any, names the node that has the NAT or the way to the peer.
func (t topology) carry(f conntrack.Flow) (_ conntrack.Flow, needed bool) {
	established, open := t.sockets[t.connection(f)]
	if open && f.Protocol == unix.IPPROTO_TCP {
		f.Timeout = max(f.Timeout, minTimeout)
		if f.State >= conntrack.TimeWait { // conntrack takes a retransmitted FIN for the peer's
			if f.State = conntrack.FinWait; established {
				f.State = conntrack.Established
			}
		}
	}
	if f.Passive || f.State >= conntrack.TimeWait || t.oldTarget && t.remapped(f) {
		return f, false
	}
	if t.portable(f) {
		f.Mark = t.peersNode(f)
		return f, true
	}
	sent := t.sent(f)
	opened, peer := sent == f.Orig, sent.Dst.Addr()
	_, anchored := t.anchors[f.Mark]
	switch peersNode := t.peersNode(f); {
	case anchored && !f.NAT():
	case t.anchoredHere(f), peersNode != 0 && f.NAT():
		f.Mark = t.self
	case peersNode != 0:
		f.Mark = peersNode
	case t.mayBeAliased(f):
		f.Mark = 0
	case open && t.direct(f) && !t.oldTarget: // its entry keeps a connection through a Service from taking the same ports
		f.Mark = 0
	case t.host && (f.Protocol != unix.IPPROTO_UDP || t.foreign(f) || peer.IsLinkLocalUnicast()):
		return f, false
	case t.host: // only its entry tells a datagram that answers from one that asks
		f.Mark = 0
	case f.SNAT(), f.DNAT() && (opened || !within(t.local, peer)), !within(t.routed, peer) && !within(t.local, peer):
		f.Mark = t.self
	default: // any NAT belongs to the peer, to which the pod's packets are routed anyway
		return f, false
	}
	if f.Orig = sent; !opened {
		f.Orig = sent.Inverse()
	}
	f.Reply = f.Orig.Inverse()
	return f, true
}

// mirror returns an entry that lets the packets of a flow pass if they are translated already. Around a move, packets pass
// two nodes that have the flow, or one node twice. Without a mirror they would get another port the second time.
// A mirror outlives its connection. In TimeWait it lets all segments pass, and gives way to a new connection.
func mirror(f conntrack.Flow) conntrack.Flow {
	return conntrack.Flow{Protocol: f.Protocol, Orig: f.Reply.Inverse(), Reply: f.Orig.Inverse(), State: conntrack.TimeWait, Timeout: mirrorTimeout, Passive: true}
}

// mirrors returns the mirrors of the portable flows, except those that would replace one of the flows. That happens if the pod
// reaches a backend from one port both directly and through a Service.
func (t topology) mirrors(flows []conntrack.Flow) (all []conntrack.Flow) {
	type key struct {
		protocol uint8
		conntrack.Tuple
	}
	taken := map[key]bool{}
	for _, f := range flows {
		taken[key{f.Protocol, f.Orig}], taken[key{f.Protocol, f.Reply}] = true, true
	}
	for _, f := range flows {
		if m := mirror(f); t.portable(f) && !taken[key{f.Protocol, m.Orig}] && !taken[key{f.Protocol, m.Reply}] {
			all = append(all, m)
		}
	}
	return all
}

// parse decodes the image. It accepts only what carry can return, so a peer can't touch the connections of others.
func (t topology) parse(data []byte) (all []conntrack.Flow, err error) {
	if len(data) > maxImageSize {
		return nil, fmt.Errorf("the list of connections is larger than %d MiB", maxImageSize>>20)
	}
	for d := json.NewDecoder(bytes.NewReader(data)); len(all) <= maxFlows; {
		var f conntrack.Flow
		if err := d.Decode(&f); errors.Is(err, io.EOF) {
			return all, nil
		} else if err != nil {
			return nil, fmt.Errorf("reading the list of connections: %w", err)
		}
		_, anchored := t.anchors[f.Mark]
		plain := (anchored || f.Mark == 0 && (t.direct(f) || t.mayBeAliased(f) || t.host && f.Protocol == unix.IPPROTO_UDP)) && !f.NAT() && t.isPod(t.sent(f).Src)
		if !f.Valid() || f.State >= conntrack.TimeWait || !plain && (f.Mark != 0 && f.Mark != t.peersNode(f) || !t.portable(f)) {
			return nil, fmt.Errorf("the connection from %v to %v is not one of the pod's", f.Orig.Src, f.Orig.Dst)
		}
		if f.Timeout = min(f.Timeout, maxTimeout); f.State <= conntrack.Established { // frequent moves must not keep closed ones alive
			f.Timeout = max(f.Timeout, minTimeout)
		}
		all = append(all, f)
	}
	return nil, fmt.Errorf("the list has more than %d connections", maxFlows)
}
