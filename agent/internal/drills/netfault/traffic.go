package netfault

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/route"
	"github.com/drover-mesh/drover/configs"
	"github.com/drover-mesh/drover/state"
)

// Traffic describes drover's packets between this node and some peers: those of the agents, of gossip and of the overlay.
type Traffic struct {
	Self        Endpoint      `json:"self"`
	Peers       []Endpoint    `json:"peers"`
	Backend     state.Backend `json:"backend"`
	OverlayPort uint16        `json:"overlay_port"`
	VNI         uint32        `json:"vni"`
}

// Endpoint is where a node listens.
type Endpoint struct {
	Agent  netip.AddrPort `json:"agent"`
	Gossip netip.AddrPort `json:"gossip"`
	// InnerPort is set if all traffic with the node is inside a tunnel, whose own packets may take any path. It is that of VXLAN there.
	InnerPort uint16 `json:"inner_port,omitempty"`
}

// Between returns the traffic between the configured node and the named ones.
func Between(c configs.Config, v state.View, peers []string) (Traffic, error) {
	t := Traffic{Self: Endpoint{Agent: c.Address, Gossip: c.Gossip}, Backend: c.Overlay.Backend, OverlayPort: c.Overlay.Port, VNI: c.Overlay.VNI}
	for _, name := range peers {
		n, ok := v.Node(name)
		if !ok || name == c.Node {
			return Traffic{}, fmt.Errorf("%.80q is not a peer of %s; see drover node ls", name, c.Node)
		}
		peer := Endpoint{Agent: n.Addr, Gossip: n.Gossip}
		if c.Tunnelled() || v.Network().NodeCIDR.Contains(n.Addr.Addr()) {
			peer.InnerPort = cmp.Or(c.Overlay.InnerPort, route.DefaultPort)
		}
		t.Peers = append(t.Peers, peer)
	}
	return t, nil
}

// devices returns the names of the devices that lead to the peers.
func (t Traffic) devices() (names []string, err error) {
	indexes := map[int]bool{}
	for _, p := range t.Peers {
		for from, to := range map[netip.AddrPort]netip.AddrPort{t.Self.Agent: p.Agent, t.Self.Gossip: p.Gossip} {
			routes, err := netlink.RouteGetWithOptions(to.Addr().AsSlice(), &netlink.RouteGetOptions{SrcAddr: from.Addr().AsSlice(), FIBMatch: true})
			if err != nil {
				return nil, fmt.Errorf("finding the route to %s: %w", to.Addr(), err)
			}
			for _, r := range routes {
				indexes[r.LinkIndex] = true
				for _, hop := range r.MultiPath {
					indexes[hop.LinkIndex] = true
				}
			}
		}
	}
	delete(indexes, 0) // of a route with several paths
	for index := range indexes {
		link, err := netlink.LinkByIndex(index)
		if err != nil {
			return nil, fmt.Errorf("finding the device that leads to a peer: %w", err)
		}
		names = append(names, link.Attrs().Name)
	}
	return names, nil
}

// direction has the offsets of a packet's fields in their Ethernet, IPv4 and transport headers.
type direction struct {
	name                                 string
	hook                                 *nftables.ChainHook
	peerMAC, peerAddr, peerPort, ownPort uint32
}

var (
	outgoing = direction{name: "o", hook: nftables.ChainHookEgress, peerMAC: 0, peerAddr: 16, peerPort: 2, ownPort: 0}
	incoming = direction{name: "i", hook: nftables.ChainHookIngress, peerMAC: 6, peerAddr: 12, peerPort: 0, ownPort: 2}
)

// sets are the parts of a fault that expire.
type sets struct {
	peers               *nftables.Set // address
	peerPorts, ownPorts *nftables.Set // peer's address . protocol . port
}

func (t Traffic) addSets(table table, timeout time.Duration) (s sets, err error) {
	var peers, peerPorts, ownPorts []nftables.SetElement
	for _, p := range t.Peers {
		agent, gossip := p.Agent.Addr(), p.Gossip.Addr()
		peers = append(peers, nftables.SetElement{Key: agent.AsSlice()})
		// Agents send datagrams from the ports on which they listen. Only TCP has an ephemeral port at one end.
		peerPorts = append(peerPorts, socket(agent, unix.IPPROTO_UDP, p.Agent.Port()), socket(agent, unix.IPPROTO_TCP, p.Agent.Port()),
			socket(gossip, unix.IPPROTO_UDP, p.Gossip.Port()), socket(gossip, unix.IPPROTO_TCP, p.Gossip.Port()))
		ownPorts = append(ownPorts, socket(agent, unix.IPPROTO_TCP, t.Self.Agent.Port()), socket(gossip, unix.IPPROTO_TCP, t.Self.Gossip.Port()))
		if p.InnerPort != 0 {
			peerPorts, ownPorts = append(peerPorts, socket(agent, unix.IPPROTO_UDP, p.InnerPort)), append(ownPorts, socket(agent, unix.IPPROTO_UDP, p.InnerPort))
		} else if t.Backend == state.WireGuard { // the second port is for the next key
			peerPorts = append(peerPorts, socket(agent, unix.IPPROTO_UDP, t.OverlayPort), socket(agent, unix.IPPROTO_UDP, t.OverlayPort+1))
		}
	}
	key := nftables.MustConcatSetType(nftables.TypeIPAddr, nftables.TypeInetProto, nftables.TypeInetService)
	if s.peers, err = table.addSet("peers", nftables.TypeIPAddr, peers, timeout); err != nil {
		return s, err
	}
	if s.peerPorts, err = table.addSet("peer-ports", key, peerPorts, timeout); err != nil {
		return s, err
	}
	s.ownPorts, err = table.addSet("own-ports", key, ownPorts, timeout)
	return s, err
}

// socket returns a concatenated key, in which each field is padded to four bytes.
func socket(addr netip.Addr, protocol byte, port uint16) nftables.SetElement {
	return nftables.SetElement{Key: append(addr.AsSlice(), protocol, 0, 0, 0, byte(port>>8), byte(port), 0, 0)}
}

// matches returns a match for each sort of packet. Every one must include a lookup, or it would never expire.
func (t Traffic) matches(s sets, d direction) (all [][]expr.Any) {
	address := load(expr.PayloadBaseNetworkHeader, d.peerAddr, 4)
	byPort := func(set *nftables.Set, offset uint32) []expr.Any {
		return slices.Concat(ipv4(), address, []expr.Any{
			&expr.Meta{Key: expr.MetaKeyL4PROTO, Register: unix.NFT_REG32_01},
			&expr.Payload{DestRegister: unix.NFT_REG32_02, Base: expr.PayloadBaseTransportHeader, Offset: offset, Len: 2},
		}, lookup(set))
	}
	all = append(all, byPort(s.peerPorts, d.peerPort), byPort(s.ownPorts, d.ownPort))
	switch t.Backend {
	case state.WireGuard: // matched by port
	case state.Routed: // package route gives a node's overlay device the MAC 02:76 followed by the node's address
		all = append(all, slices.Concat(
			equal(expr.PayloadBaseLLHeader, d.peerMAC, []byte{0x02, 0x76}), load(expr.PayloadBaseLLHeader, d.peerMAC+2, 4), lookup(s.peers)))
	default: // a cluster's own VXLAN network may use the same port, so compare the VNI too (RFC 7348, section 5)
		vni := equal(expr.PayloadBaseTransportHeader, udpHeader+4, binary.BigEndian.AppendUint32(nil, t.VNI)[1:])
		all = append(all, slices.Concat(udp(), toPort(t.OverlayPort), vni, address, lookup(s.peers)))
	}
	return all
}
