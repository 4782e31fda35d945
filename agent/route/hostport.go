package route

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/sys/conntrack"
	"github.com/drover-mesh/drover/agent/internal/sys/nft"
)

// published is a host port and the pod address that it forwards to.
type published struct {
	HostPort
	pod netip.Addr
	// With [Pod.LocalPorts], either the port is local, or peer is the address of the node that has it.
	local bool
	peer  netip.Addr
}

// addHostPorts adds these rules for each host port, where NODE is this node's address:
//
//	chain ports { type nat hook prerouting priority dstnat + 1
//	  socket transparent <= 1 accept
//	  iifname != "drover-vx" ip saddr != PODS fib daddr type local tcp dport PORT dnat to POD:TO
//	}
//	chain clients {
//	  iifname != "drover-vx" ip saddr != PODS ip daddr POD tcp dport TO ct status dnat snat to NODE
//	}
//
// The first rule matches every packet that has a local socket, transparent or not, so that a pod can never take over a port
// such as the node's SSH port. Other software's DNAT rules on this host run first.
func (r *Router) addHostPorts(f filter, clients *nftables.Chain, x index, ports []published) {
	chain := f.Chain("ports", nftables.ChainTypeNAT, nftables.ChainHookPrerouting, nftables.ChainPriorityNATDest, -1)
	if x.tracking.on { // otherwise a client's move would leave its NAT behind
		f.addPeerPorts(chain, ports)
	}
	f.Rule(chain, []expr.Any{
		&expr.Socket{Key: expr.SocketKeyTransparent, Register: 1},
		&expr.Cmp{Op: expr.CmpOpLte, Register: 1, Data: []byte{1}},
		&expr.Verdict{Kind: expr.VerdictAccept},
	})
	for _, pods := range r.networks(x) {
		ip := nft.HeaderOf(pods.Addr())
		for _, p := range ports {
			if !pods.Contains(p.pod) || p.peer.IsValid() {
				continue
			}
			if p.local {
				f.addLocalPort(chain, pods, p, x.tracking.on)
				continue
			}
			f.Rule(chain, fromOutside(pods), local(), nft.DestinationPort(p.Protocol, expr.CmpOpEq, p.Port), p.passOn(ip))
			f.Rule(clients, fromOutside(pods), ip.Destination(expr.CmpOpEq, netip.PrefixFrom(p.pod, p.pod.BitLen())), nft.DestinationPort(p.Protocol, expr.CmpOpEq, p.To),
				nft.Status(nft.StatusDNAT, expr.CmpOpNeq), ip.SNAT(nodeIn(p.pod, r.cfg.Underlay)))
		}
	}
}

// addLocalPort adds these rules for a port that only this node has:
//
//	chain ports {
//	  iifname != "drover-vx" ip saddr != PODS fib daddr type local tcp dport PORT ct mark set KEPT dnat to POD:TO
//	  iifname "drv*" ip saddr != POD fib daddr type local tcp dport PORT dnat to POD:TO
//	}
func (f filter) addLocalPort(chain *nftables.Chain, pods netip.Prefix, p published, forPods bool) {
	ip := nft.HeaderOf(p.pod)
	toPort := slices.Concat(local(), nft.DestinationPort(p.Protocol, expr.CmpOpEq, p.Port))
	f.Rule(chain, fromOutside(pods), toPort, nft.SetMark(conntrack.KeptClient), p.passOn(ip))
	if forPods && p.pod.Is4() {
		f.Rule(chain, nft.InputPrefix(vethPrefix), ip.Family(), ip.Source(expr.CmpOpNeq, netip.PrefixFrom(p.pod, 32)), toPort, p.passOn(ip))
	}
}

// addPeerPorts leads this node's pods to the ports that only another node has. A pod that has moved still uses the status.hostIP
// that it started with. As for a Service, the client's node translates:
//
//	iifname "drv*" ip daddr PEER tcp dport PORT dnat to POD:TO
func (f filter) addPeerPorts(chain *nftables.Chain, ports []published) {
	for _, p := range ports {
		if ip := nft.HeaderOf(p.pod); p.peer.IsValid() {
			f.Rule(chain, nft.InputPrefix(vethPrefix), ip.Family(), ip.Destination(expr.CmpOpEq, netip.PrefixFrom(p.peer, 32)),
				nft.DestinationPort(p.Protocol, expr.CmpOpEq, p.Port), p.passOn(ip))
		}
	}
}

// local matches packets to any address of this host.
func local() []expr.Any {
	return []expr.Any{
		&expr.Fib{Register: 1, FlagDADDR: true, ResultADDRTYPE: true},
		&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: binary.NativeEndian.AppendUint32(nil, unix.RTN_LOCAL)},
	}
}

func (p published) passOn(h nft.Header) []expr.Any {
	return []expr.Any{
		&expr.Immediate{Register: 1, Data: p.pod.AsSlice()},
		&expr.Immediate{Register: 2, Data: binary.BigEndian.AppendUint16(nil, p.To)},
		&expr.NAT{Type: expr.NATTypeDestNAT, Family: h.NFProto, RegAddrMin: 1, RegProtoMin: 2},
	}
}

// forgetFlows deletes stale conntrack entries for UDP host ports: the port was added, removed or changed, or the flow began
// while the table was missing. The kernel would otherwise keep such an entry as long as datagrams keep arriving.
func (r *Router) forgetFlows(before, now []published) error {
	all := slices.Concat(before, now)
	if len(all) == 0 {
		return nil
	}
	h, err := netlink.NewHandleAt(r.ns, unix.NETLINK_NETFILTER)
	if errors.Is(err, unix.EPROTONOSUPPORT) {
		return nil // this kernel has no connection tracking
	} else if err != nil {
		return fmt.Errorf("opening netlink: %w", err)
	}
	defer h.Close()
	addrs, err := r.host.AddrList(nil, netlink.FAMILY_ALL)
	if err != nil {
		return fmt.Errorf("listing this host's addresses: %w", err)
	}
	here := map[netip.Addr]bool{}
	for _, a := range addrs {
		here[addrOf(a.IP)] = true
	}
	for _, family := range []netlink.InetFamily{unix.AF_INET, unix.AF_INET6} {
		if _, err := h.ConntrackDeleteFilters(netlink.ConntrackTable, family, strayFlow{here, all, now}); err != nil && !errors.Is(err, netlink.ErrDumpInterrupted) {
			return fmt.Errorf("forgetting where datagrams to host ports went: %w", err)
		}
	}
	return nil
}

// strayFlow matches UDP flows to a current or former host port that do not go to the port's current pod.
type strayFlow struct {
	here     map[netip.Addr]bool
	all, now []published
}

// MatchConntrackFlow implements [netlink.CustomConntrackFilter].
func (s strayFlow) MatchConntrackFlow(f *netlink.ConntrackFlow) bool {
	to := addrOf(f.Forward.DstIP)
	same := func(p published) bool {
		return p.Protocol == f.Forward.Protocol && p.Port == f.Forward.DstPort && (p.peer == to || !p.peer.IsValid() && s.here[to])
	}
	right := func(p published) bool {
		return same(p) && p.pod == addrOf(f.Reverse.SrcIP) && p.To == f.Reverse.SrcPort
	}
	return f.Forward.Protocol == unix.IPPROTO_UDP && slices.ContainsFunc(s.all, same) && !slices.ContainsFunc(s.now, right)
}
