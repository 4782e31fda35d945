package clusternet

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"slices"

	"github.com/drover-mesh/drover/agent/internal/conntrack"
	"github.com/drover-mesh/drover/state"
)

// Limits of the image, which has a [conntrack.Flow] in JSON on each line.
const (
	maxFlows     = 1 << 16
	maxImageSize = maxFlows * 256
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
	pod     netip.Addr
	self    uint32            // this node as an anchor
	anchors map[uint32]string // the names of the Kubernetes nodes
	routed  []netip.Prefix    // the peers that reach the pod, and that it reaches, wherever it runs
	local   []netip.Prefix    // the pods of this node
}

// anchorOf returns the mark of the connections that must pass through a node. Package route forwards by it.
func anchorOf(n state.Node) uint32 {
	addr := n.Addr.Addr().As16()
	return binary.BigEndian.Uint32(addr[12:])
}

func topologyOf(v state.View, node string, pod netip.Addr) topology {
	t := topology{pod: pod, anchors: map[uint32]string{}, routed: []netip.Prefix{v.PodCIDR()}}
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

// sent returns the tuple of the packets that the pod sends.
func (t topology) sent(f conntrack.Flow) conntrack.Tuple {
	if f.Orig.Src.Addr() == t.pod {
		return f.Orig
	}
	return f.Reply
}

// portable reports whether f leads from the pod through a Service to a backend that answers the pod wherever it runs. The NAT of
// such a flow has to move with the pod.
func (t topology) portable(f conntrack.Flow) bool {
	backend := f.Reply.Src.Addr()
	return f.Orig.Src.Addr() == t.pod && f.DNAT() && (backend == t.pod || !f.SNAT() && within(t.routed, backend))
}

// carry returns the entry that the pod's next node needs for an entry of this node, if it needs one. Unless the flow is portable,
// that is an entry without NAT, whose mark names the node that has the NAT or the way to the peer.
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
	case anchored && !f.DNAT() && !f.SNAT():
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

// mirror returns an entry that lets the packets of a portable flow pass if another node has translated them already. Around a move
// both ends have the flow, and packets pass through both. Without it the second would give them another port.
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
		anchored = anchored && f.Reply == f.Orig.Inverse() && t.sent(f).Src.Addr() == t.pod
		if !f.Valid() || f.State >= conntrack.TimeWait || !anchored && (f.Mark != 0 || !t.portable(f)) {
			return nil, fmt.Errorf("the connection from %v to %v is not one of the pod's", f.Orig.Src, f.Orig.Dst)
		}
		f.Timeout = min(max(f.Timeout, minTimeout), maxTimeout)
		all = append(all, f)
	}
	return nil, fmt.Errorf("the list has more than %d connections", maxFlows)
}
