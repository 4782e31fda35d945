package route

import (
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// This file has the routes of "Kubernetes" in DESIGN.md.

// ClusterNode describes a node of the mesh that is also a node of a Kubernetes cluster. All addresses are IPv4.
type ClusterNode struct {
	Node, Cluster string
	// ClusterCIDRs are the cluster's pod networks, and PodCIDRs this node's part of them, if it has one.
	ClusterCIDRs, PodCIDRs []netip.Prefix
	// SharedCIDR, if set, is the network of the cluster's pods that can't move. Other clusters may have the same.
	SharedCIDR netip.Prefix
	// APIService is where the cluster's pods find its API server, and APIEndpoints is where that Service leads.
	APIService   netip.AddrPort
	APIEndpoints []netip.AddrPort
}

// clusters is what a host knows of the mesh's Kubernetes clusters. The zero value means that there are none.
type clusters struct {
	all  []netip.Prefix // the pod networks of all clusters, and the addresses of pods whose home has left the mesh
	own  []netip.Prefix // those of this node's cluster; empty on a plain host
	node []netip.Prefix // this node's part of them
	// via has the node to which attached pods send their packets for a network. It is empty on a plain host.
	via   map[netip.Prefix]netip.Addr
	homes []ClusterNode // one node of each other cluster

	sharing sharing
}

func (d Desired) clusters(self string, peers map[string]netip.Addr) (c clusters) {
	var own ClusterNode
	for _, n := range d.ClusterNodes {
		if c.all = append(c.all, n.ClusterCIDRs...); n.Node == self {
			own = n
		}
	}
	for _, p := range d.Pods {
		if p.Kubernetes && p.Addr.Is4() {
			c.all = append(c.all, netip.PrefixFrom(p.Addr, p.Addr.BitLen()))
		}
	}
	c.all, c.own, c.node = outermost(c.all), outermost(own.ClusterCIDRs), outermost(own.PodCIDRs)
	if len(c.own) == 0 {
		return c
	}
	c.via = map[netip.Prefix]netip.Addr{}
	for _, n := range d.ClusterNodes {
		underlay, ok := peers[n.Node]
		if !ok {
			continue
		}
		networks := n.PodCIDRs
		if n.Cluster != own.Cluster && !slices.ContainsFunc(c.homes, func(h ClusterNode) bool { return h.Cluster == n.Cluster }) {
			c.homes, networks = append(c.homes, n), slices.Concat(networks, n.ClusterCIDRs)
		}
		for _, network := range networks {
			c.via[network] = underlay
		}
	}
	for _, underlay := range peers {
		c.via[netip.PrefixFrom(underlay, underlay.BitLen())] = underlay
	}
	c.addSharing(own, d.ClusterNodes, peers)
	return c
}

// outermost returns the networks that lie in no other, sorted.
func outermost(networks []netip.Prefix) (outer []netip.Prefix) {
	for _, p := range slices.SortedFunc(slices.Values(networks), netip.Prefix.Compare) {
		if len(outer) == 0 || !outer[len(outer)-1].Overlaps(p) {
			outer = append(outer, p)
		}
	}
	return outer
}

func within(networks []netip.Prefix, addr netip.Addr) bool {
	return slices.ContainsFunc(networks, func(p netip.Prefix) bool { return p.Contains(addr) })
}

// refuse replaces a missing route to a cluster's pod with an unreachable one. No route of ours covers its network, so the packet
// would otherwise go on by the next table, and could loop.
func (x index) refuse(addr netip.Addr, h hop) hop {
	owner, known := x.owners[addr]
	native := owner == "" && within(x.clusters.node, addr) // the CNI's routes end on this host
	if h == (hop{}) && known && !native && within(x.clusters.all, addr) {
		return hop{device: nowhere}
	}
	return h
}

// clusterRules returns the rule for tableMovable, and those for tableClusters. These apply to attached pods, and to the packets that
// the filter sends to an anchor.
func (r *Router) clusterRules() (all []*netlink.Rule) {
	r.mu.Lock()
	defer r.mu.Unlock()
	add := func(in, out string) {
		rule := netlink.NewRule()
		rule.Table, rule.IifName, rule.OifName = tableClusters, in, out
		all = append(all, rule)
	}
	if len(r.desired.clusters.own) > 0 {
		add("", Device)
	}
	if s := r.desired.clusters.sharing; s.on() {
		rule := netlink.NewRule()
		rule.Table, rule.Src = tableMovable, prefixOf(s.self.movable)
		all = append(all, rule)
	}
	for _, ep := range r.pods {
		if ep.attached {
			add(vethName(ep.uid), "")
		}
	}
	for id, ep := range r.remnants {
		if ep.attached {
			add(remnantDevice(id), "")
		}
	}
	return all
}

// prepareArrivals prepares this host for the pods of clusters that are about to get their first route here.
func (r *Router) prepareArrivals(x index, have routes) {
	if len(x.clusters.own) == 0 {
		return
	}
	for addr, owner := range x.owners {
		_, routed := have[routeKey{table: TableMesh, dst: netip.PrefixFrom(addr, addr.BitLen())}]
		if routed || owner == "" || !within(x.clusters.all, addr) {
			continue
		}
		if err := r.unmasquerade(addr); err != nil {
			r.cfg.Log.Warn("connections through this node's NodePorts to a moving pod may be reset", "addr", addr, "err", err)
		}
	}
}

// setProxies makes this host answer ARP requests on the CNI's bridge for the addresses in its network that have a route of ours.
// It stops for the addresses in former that no longer have one.
func (r *Router) setProxies(former map[netip.Addr]bool) error {
	r.mu.Lock()
	x, want := r.desired, maps.Clone(former)
	for addr := range want {
		_, known := x.owners[addr]
		want[addr] = known || r.at[addr] != nil
	}
	r.mu.Unlock()
	maps.DeleteFunc(want, func(addr netip.Addr, _ bool) bool { return !addr.Is4() || r.cfg.PodCIDR.Contains(addr) })
	if len(want) == 0 {
		return nil
	}
	own, err := r.host.AddrList(nil, netlink.FAMILY_V4)
	errs := []error{err}
	for _, a := range own {
		for addr, on := range want {
			if a.Contains(ipOf(addr)) {
				errs = append(errs, wrap(r.setProxy(a.LinkIndex, addr, on), "answering ARP requests for %v", addr))
			}
		}
	}
	return errors.Join(errs...)
}

func (r *Router) setProxy(device int, addr netip.Addr, on bool) error {
	link, err := r.host.LinkByIndex(device)
	if err != nil || link.Type() != "bridge" {
		return err
	}
	entry := &netlink.Neigh{LinkIndex: device, Family: netlink.FAMILY_V4, Flags: netlink.NTF_PROXY, IP: ipOf(addr)}
	if !on {
		if err := r.host.NeighDel(entry); !errors.Is(err, unix.ENOENT) {
			return err
		}
		return nil
	}
	all, err := r.host.NeighProxyList(device, netlink.FAMILY_V4)
	if err != nil || slices.ContainsFunc(all, func(n netlink.Neigh) bool { return addrOf(n.IP) == addr }) {
		return err
	}
	return inside(r.ns, func() error {
		prompt := sysctl{"ipv4/neigh/" + link.Attrs().Name + "/proxy_delay", "0"}
		return errors.Join(prompt.write(), announce(device, link.Attrs().HardwareAddr, addr), r.host.NeighSet(entry))
	})
}

// announce sends a gratuitous ARP request (RFC 5227, section 3), so that the pods on a bridge drop the MAC that they know for addr.
func announce(device int, mac net.HardwareAddr, addr netip.Addr) error {
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("opening a packet socket: %w", err)
	}
	defer unix.Close(fd)
	const arp = unix.ETH_P_ARP&0xff<<8 | unix.ETH_P_ARP>>8 // in network byte order
	request := []byte{0, 1, 8, 0, 6, 4, 0, 1}              // for an IPv4 address on an Ethernet
	broadcast := &unix.SockaddrLinklayer{Protocol: arp, Ifindex: device, Halen: 6, Addr: [8]byte{0xff, 0xff, 0xff, 0xff, 0xff, 0xff}}
	return unix.Sendto(fd, slices.Concat(request, mac, addr.AsSlice(), make([]byte, 6), addr.AsSlice()), 0, broadcast)
}
