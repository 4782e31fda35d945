package route

import (
	"errors"
	"fmt"
	"net/netip"
)

// Desired is this host's view of the mesh's committed state.
type Desired struct {
	Peers []Peer // other nodes; this node may be among them
	Pods  []Pod  // every pod of the mesh, once for each of its addresses
	// PodCIDR6 is the IPv6 pod network, /64 or larger. If it is not valid, pods have no IPv6 addresses.
	PodCIDR6 netip.Prefix
	// Services are the IPv4 networks of Services' addresses. The host needs a route to them before NAT sees its packets.
	Services []netip.Prefix
	// Tunnels maps a node name to the device that carries overlay traffic to that node. See Config.Tunnelled.
	Tunnels map[string]string
	// MaxMTU limits the MTU of the overlay and of new pods, unless it is 0.
	MaxMTU int
	// ClusterNodes are the nodes that belong to Kubernetes clusters, in the same order on every call.
	ClusterNodes []ClusterNode
	// Tracking prepares a plain host for pods whose connections are translated, and whose tracking entries move with them.
	Tracking bool
	// Masquerade gives a plain host's address to the IPv4 connections that pods open to the outside, except to NoMasquerade. It
	// implies Tracking.
	Masquerade   bool
	NoMasquerade []netip.Prefix
}

// Peer is a node that can be reached.
type Peer struct {
	Node     string
	Underlay netip.Addr // IPv4
}

// Pod is an address of a pod, and its owner.
type Pod struct {
	UID  string
	Addr netip.Addr
	Node string // owner; "" or this node's name means here. The pod is unreachable if its owner is not a peer.
	// HostPorts are forwarded to the pod by every host, for traffic from outside the mesh. No two pods may share a host port.
	HostPorts []HostPort
	// LocalPorts means that only the owner has the host ports, so pods of other nodes may have the same. The pod must never move.
	LocalPorts bool
	// Kubernetes means that the pod has its address from a cluster, and not from the mesh's pod network.
	Kubernetes bool
}

// HostPort maps a port on the hosts to a port of a pod.
type HostPort struct {
	Port, To uint16
	Protocol uint8 // unix.IPPROTO_TCP or unix.IPPROTO_UDP
}

// index is a validated Desired, arranged for lookup.
type index struct {
	cidr6   netip.Prefix
	peers   map[string]netip.Addr // underlay by node, without this node
	tunnels map[netip.Addr]string // device by underlay
	owners  map[netip.Addr]string // owner by pod address, "" for this node
	uids    map[netip.Addr]string // uid by pod address
	ports   []published

	maxMTU   int
	services []netip.Prefix
	clusters clusters
	tracking tracking
}

func (d Desired) index(cfg Config) (index, error) {
	x := index{cidr6: d.PodCIDR6, peers: map[string]netip.Addr{}, tunnels: map[netip.Addr]string{}, owners: map[netip.Addr]string{}, uids: map[netip.Addr]string{}}
	x.services, x.maxMTU = d.Services, d.MaxMTU
	var errs []error
	taken := map[netip.Addr]string{cfg.Underlay: cfg.Node}
	for _, p := range d.Peers {
		switch other, dup := taken[p.Underlay]; {
		case p.Node == cfg.Node:
		case p.Node == "" || !p.Underlay.Is4() || cfg.PodCIDR.Contains(p.Underlay):
			errs = append(errs, fmt.Errorf("peer %q: underlay address %v: need a name and an IPv4 address outside of the pod CIDR", p.Node, p.Underlay))
		case dup:
			errs = append(errs, fmt.Errorf("peer %s: underlay address %v is that of %s", p.Node, p.Underlay, other))
		default:
			taken[p.Underlay] = p.Node
			x.peers[p.Node], x.tunnels[p.Underlay] = p.Underlay, d.Tunnels[p.Node]
		}
	}
	for _, p := range d.Pods {
		cidr := cfg.PodCIDR
		if p.Kubernetes {
			cidr = netip.PrefixFrom(netip.IPv4Unspecified(), 0)
		}
		if err := checkPod(p.UID, p.Addr, cidr, d.PodCIDR6); err != nil {
			errs = append(errs, err)
			continue
		}
		if other, dup := x.uids[p.Addr]; dup {
			errs = append(errs, fmt.Errorf("pod %s: address %v is that of pod %s", p.UID, p.Addr, other))
			continue
		}
		x.uids[p.Addr] = p.UID
		for _, port := range p.HostPorts {
			switch owner := x.peers[p.Node]; {
			case !p.LocalPorts || p.Node == cfg.Node || p.Node == "":
				x.ports = append(x.ports, published{HostPort: port, pod: p.Addr, local: p.LocalPorts})
			case owner.IsValid() && p.Addr.Is4():
				x.ports = append(x.ports, published{HostPort: port, pod: p.Addr, peer: owner})
			}
		}
		x.owners[p.Addr] = p.Node
		if p.Node == cfg.Node {
			x.owners[p.Addr] = ""
		}
	}
	x.clusters = d.clusters(cfg.Node, x.peers)
	x.tracking = d.tracking(cfg.PodCIDR, x.clusters)
	return x, errors.Join(errs...)
}

// hop is a next hop: a neighbour on a device. The zero value means no route.
type hop struct {
	device int
	via    netip.Addr // not valid: the destination itself is the neighbour
}

// nowhere is the device of a hop that makes an address unreachable.
const nowhere = -1

// localState is a pod's state on this host. The zero value means that the pod is not here.
type localState struct {
	device   int        // its host device
	relay    netip.Addr // during a release, the relay neighbour in use
	diverted netip.Addr // underlay address of the node that its packets are forwarded to
	sentOn   netip.Addr // the same, after a diverted pod was removed
	attached bool       // the cluster sends to it, whether or not the mesh knows it
}

// left returns the state that remains after the pod's endpoint is removed: diverted packets are still forwarded.
func (s localState) left() localState { return localState{sentOn: s.diverted} }

// remember returns s without its forwarding address if no pod of the mesh has addr any more.
func (x index) remember(addr netip.Addr, s localState) localState {
	if _, known := x.owners[addr]; !known {
		s.sentOn = netip.Addr{}
	}
	return s
}

// hops computes a pod's routes, following the table in the package documentation. It is a pure function.
func (x index) hops(addr netip.Addr, overlay int, s localState) (here, mesh hop) {
	owner, known := x.owners[addr]
	toOwner := hop{}
	if underlay, ok := x.peers[owner]; ok && overlay != 0 {
		toOwner = hop{overlay, underlay}
	}
	switch {
	case s.diverted.IsValid():
		here = hop{overlay, s.diverted}
	case s.device != 0:
		here = hop{s.device, s.relay}
	case s.sentOn.IsValid() && owner != "":
		here = toOwner
	case s.sentOn.IsValid():
		here = hop{overlay, s.sentOn}
	}
	switch {
	case known && owner != "":
		mesh = toOwner
	case s.diverted.IsValid() || known || s.attached:
		mesh = here
	}
	return x.refuse(addr, here), x.refuse(addr, mesh)
}
