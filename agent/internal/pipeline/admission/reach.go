package admission

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/drover-mesh/drover/agent/internal/network/echo"
	"github.com/drover-mesh/drover/agent/internal/network/nat"
	"github.com/drover-mesh/drover/agent/internal/network/routing"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/route"
	"github.com/drover-mesh/drover/configs"
	"github.com/drover-mesh/drover/internal/firewall"
	"github.com/drover-mesh/drover/state"
)

// probeTimeout outlasts a lost handshake of WireGuard, which is repeated after 5 s.
const probeTimeout = 10 * time.Second

// checkReachable refuses a move after which the pod would be cut off.
func (ck *Checker) checkReachable(ctx context.Context, out *findings, p migrate.Plan, f migrate.Facts) error {
	source, known := ck.View().Node(p.Source)
	if !f.Echoes || !known {
		out.note("pod traffic to %s was not tested, because its drover is older", p.Source)
		return nil
	}
	if how := cmp.Or(f.Relayed[p.Target], nat.Relayed(ctx, ck.Paths)[p.Source]); how != "" {
		out.note("the move is %s: it takes that node's link in both directions, and its relayRate applies", how)
	}
	names := map[netip.Addr]string{}
	for _, n := range ck.View().Nodes() {
		if n.Name == p.Source || n.Name != p.Target && slices.Contains(f.PeerNodes, n.Name) {
			names[n.Addr.Addr()] = n.Name
		}
	}
	faults, err := echo.Probe(ctx, slices.Collect(maps.Keys(names)), probeTimeout)
	if err != nil {
		return err
	}
	const (
		blocked = "pod traffic does not pass between it and %s (%s)%s: the overlay carried no probe there and back in %v"
		peer    = ", with which the pod has connections"
		fixMTU  = "set the path's MTU on the nodes' interfaces; see docs/network/network.md#mtu"
	)
	if fault, ok := faults[source.Addr.Addr()]; ok && !fault.Narrow {
		out.refuse(overlayFix(ck.Overlay), blocked, p.Source, source.Addr.Addr(), "", probeTimeout)
		return nil
	}
	for _, addr := range slices.SortedFunc(maps.Keys(faults), netip.Addr.Compare) {
		switch fault, name := faults[addr], names[addr]; {
		case !fault.Narrow:
			out.refuse(overlayFix(ck.Overlay), blocked, name, addr, peer, probeTimeout)
		case name == p.Source: // a pod must be able to leave a site whose own link has narrowed
			out.warn("pods' packets of %d bytes do not pass between %s and %s, so large replies hang on that path; %s", fault.Size, name, out.node, fixMTU)
		default:
			out.refuse(fixMTU, "pods' packets of %d bytes do not pass between it and %s (%s)%s", fault.Size, name, addr, peer)
		}
	}
	return nil
}

// firewall finds a packet filter that would make the pod unreachable. It refuses only if that is certain, and the pod can stay where it is.
func (out *findings) firewall(addrs []netip.Addr, moves bool) {
	for _, addr := range addrs {
		if !addr.Is4() {
			continue
		}
		const fix = "accept the network of that address in the chain; see docs/network/network.md#firewalls"
		v, _ := firewall.Judge(netip.PrefixFrom(addr, 32))
		if v.Chain == "" { // a kernel without nf_tables has no such filter
			continue
		}
		if moves && v.Certain {
			out.refuse(fix, "its firewall (%s) drops packets forwarded to %s, so the pod would be unreachable", v.Chain, addr)
		} else {
			out.warn("the firewall of %s (%s) drops packets forwarded to %s, unless a rule that drover can't judge accepts them; %s", out.node, v.Chain, addr, fix)
		}
	}
}

func overlayFix(o configs.Overlay) string {
	fix := fmt.Sprintf("open UDP port %d between the nodes", o.Port)
	switch o.Backend {
	case state.Routed:
		return "the overlay routed needs one Ethernet for all nodes, which lets a host use a second MAC address"
	case state.WireGuard:
		fix = fmt.Sprintf("open UDP ports %d and %d between the nodes, and UDP port %d on the devices drover-wg0 and drover-wg1", o.Port, o.Port+1, routing.VXLANPort(o))
	}
	if routing.VXLANPort(o) == route.DefaultPort {
		fix += "; Calico with VXLAN drops port 4789 from hosts outside its cluster"
	}
	return fix
}
