package route

import (
	"errors"
	"fmt"
	"net/netip"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// ctEstablished is the conntrack state of an established connection (linux/netfilter/nf_conntrack_tcp.h).
const ctEstablished = 3

// Translated returns the remote ends of the pod's TCP connections that this host NATs with rules other than drover's. Such a
// connection does not survive a move, because the NAT state stays on this host.
func (r *Router) Translated(uid string) ([]netip.AddrPort, error) {
	ep, err := r.endpoint(uid)
	if err != nil {
		return nil, err
	}
	h, err := netlink.NewHandleAt(r.ns, unix.NETLINK_NETFILTER)
	if errors.Is(err, unix.EPROTONOSUPPORT) {
		return nil, nil // this kernel has no connection tracking
	} else if err != nil {
		return nil, fmt.Errorf("opening netlink: %w", err)
	}
	defer h.Close()
	var ends []netip.AddrPort
	for _, addr := range ep.addrs {
		all, err := h.ConntrackTableList(netlink.ConntrackTable, netlink.InetFamily(familyOf(addr)))
		if errors.Is(err, unix.EINVAL) || errors.Is(err, unix.EOPNOTSUPP) {
			return nil, nil // as above
		}
		if err != nil && !errors.Is(err, netlink.ErrDumpInterrupted) {
			return nil, fmt.Errorf("listing tracked connections: %w", err)
		}
		for _, f := range all {
			if end, ok := translated(f, addr, nodeIn(addr, r.cfg.Underlay)); ok {
				ends = append(ends, end)
			}
		}
	}
	return ends, nil
}

// translated returns the remote end of f if f is an established TCP connection in which addr is NATed. Connections through a
// host port do not count: the pod sees this node as its peer, and its replies reach this node from anywhere.
func translated(f *netlink.ConntrackFlow, addr, node netip.Addr) (end netip.AddrPort, ok bool) {
	if tcp, ok := f.ProtoInfo.(*netlink.ProtoInfoTCP); !ok || tcp.State != ctEstablished {
		return end, false
	}
	there, back := f.Forward, f.Reverse
	switch {
	case addrOf(there.SrcIP) == addr && addrOf(back.DstIP) != addr:
		return netip.AddrPortFrom(addrOf(there.DstIP), there.DstPort), true
	case addrOf(back.SrcIP) == addr && addrOf(there.DstIP) != addr && addrOf(back.DstIP) != node:
		return netip.AddrPortFrom(addrOf(there.SrcIP), there.SrcPort), true
	}
	return end, false
}
