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

	"github.com/drover-mesh/drover/agent/internal/conntrack"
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

// portable reports whether f leads from the pod through a Service to a backend that answers the pod wherever it runs. The NAT of
// such a flow has to move with the pod.
func (t topology) portable(f conntrack.Flow) bool {
	backend := f.Reply.Src
	return t.isPod(f.Orig.Src) && f.DNAT() && (t.isPod(backend) || !f.SNAT() && within(t.routed, backend.Addr()))
}

// masqueraded reports whether a host pod has opened f, and this node has given it its own address.
func (t topology) masqueraded(f conntrack.Flow) bool {
	return t.egress && t.isPod(f.Orig.Src) && f.Orig.Src.Addr().Is4() && f.Orig.Src.Addr() != f.Reply.Dst.Addr() && f.SNAT() && !t.portable(f)
}

// foreign reports whether another program translates a host pod's flow, in a way that no move can keep.
func (t topology) foreign(f conntrack.Flow) bool {
	if t.isPod(f.Orig.Src) {
		return f.NAT() && !t.portable(f) && !t.masqueraded(f)
	}
	return f.NAT() && !within(t.routed, f.Reply.Dst.Addr())
}

// carried returns the entries that the pod's next node needs. It omits plain ones beyond maxFlows, which only a policy would miss.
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
	if f.Passive || f.State >= conntrack.TimeWait {
		return f, false
	}
	if t.portable(f) {
		f.Mark = 0
		return f, true
	}
	sent := t.sent(f)
	opened, peer := sent == f.Orig, sent.Dst.Addr()
	switch _, anchored := t.anchors[f.Mark]; {
	case anchored && !f.NAT():
	case t.masqueraded(f):
		f.Mark = t.self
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
func mirror(f conntrack.Flow) conntrack.Flow {
	return conntrack.Flow{Protocol: f.Protocol, Orig: f.Reply.Inverse(), Reply: f.Orig.Inverse(), State: f.State, Timeout: mirrorTimeout, Passive: true}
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
		plain := (anchored || t.host && f.Mark == 0 && f.Protocol == unix.IPPROTO_UDP) && !f.NAT() && t.isPod(t.sent(f).Src)
		if !f.Valid() || f.State >= conntrack.TimeWait || !plain && (f.Mark != 0 || !t.portable(f)) {
			return nil, fmt.Errorf("the connection from %v to %v is not one of the pod's", f.Orig.Src, f.Orig.Dst)
		}
		f.Timeout = min(max(f.Timeout, minTimeout), maxTimeout)
		all = append(all, f)
	}
	return nil, fmt.Errorf("the list has more than %d connections", maxFlows)
}
