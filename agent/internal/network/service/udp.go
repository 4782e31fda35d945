package service

import (
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"
)

// udp returns the usable endpoints of the UDP frontends.
func (p Plan) udp() map[frontend][]netip.AddrPort {
	all := map[frontend][]netip.AddrPort{}
	for f, b := range p.frontends {
		if f.protocol == unix.IPPROTO_UDP {
			all[f] = b.usable
		}
	}
	return all
}

// deleteStaleFlows deletes the conntrack entries of UDP flows that do not lead to a usable endpoint. The kernel would keep them
// as long as the client sends.
func deleteStaleFlows(fd int, before, now Plan) error {
	ns := netns.None()
	if fd != 0 {
		ns = netns.NsHandle(fd)
	}
	h, err := netlink.NewHandleAt(ns, unix.NETLINK_ROUTE, unix.NETLINK_NETFILTER)
	if err != nil {
		return fmt.Errorf("opening netlink: %w", err)
	}
	defer h.Close()
	addrs, err := h.AddrList(nil, netlink.FAMILY_V4)
	if err != nil {
		return fmt.Errorf("listing this host's addresses: %w", err)
	}
	stale := staleFlows{before: before, now: now}
	for _, a := range addrs {
		stale.local = append(stale.local, addrOf(a.IP))
	}
	if _, err := h.ConntrackDeleteFilters(netlink.ConntrackTable, unix.AF_INET, stale); err != nil {
		return fmt.Errorf("deleting the UDP flows of former endpoints: %w", err)
	}
	return nil
}

type staleFlows struct {
	before, now Plan
	local       []netip.Addr
}

// MatchConntrackFlow implements [netlink.CustomConntrackFilter].
func (s staleFlows) MatchConntrackFlow(flow *netlink.ConntrackFlow) bool {
	if flow.Forward.Protocol != unix.IPPROTO_UDP {
		return false
	}
	f := frontend{addr: addrOf(flow.Forward.DstIP), protocol: unix.IPPROTO_UDP, port: flow.Forward.DstPort}
	to := netip.AddrPortFrom(addrOf(flow.Reverse.SrcIP), flow.Reverse.SrcPort)
	if slices.Contains(s.local, f.addr) || to.Addr() != f.addr && slices.Contains(s.now.nodes, f.addr) {
		f.addr = netip.IPv4Unspecified()
	}
	if b, ok := s.now.frontends[f]; ok {
		return !slices.Contains(b.usable, to)
	}
	_, removed := s.before.frontends[f]
	return removed || slices.ContainsFunc(s.now.layout.ranges, func(p netip.Prefix) bool { return p.Contains(f.addr) })
}

func addrOf(ip net.IP) netip.Addr {
	addr, _ := netip.AddrFromSlice(ip)
	return addr.Unmap()
}
