package admission

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/drover-mesh/drover/agent/doctor"
	"github.com/drover-mesh/drover/agent/internal/network/echo"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/route"
	"github.com/drover-mesh/drover/configs"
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
	names := map[netip.Addr]string{}
	for _, n := range ck.View().Nodes() {
		if n.Name == p.Source || n.Name != p.Target && slices.Contains(f.PeerNodes, n.Name) {
			names[n.Addr.Addr()] = n.Name
		}
	}
	silent, err := echo.Silent(ctx, slices.Collect(maps.Keys(names)), probeTimeout)
	if err != nil || len(silent) == 0 {
		return err
	}
	const reason = "pod traffic does not pass between it and %s (%s)%s: the overlay carried no probe there and back in %v"
	if addr := source.Addr.Addr(); slices.Contains(silent, addr) {
		out.refuse(overlayFix(ck.Overlay), reason, p.Source, addr, "", probeTimeout)
		return nil
	}
	for _, addr := range silent {
		out.refuse(overlayFix(ck.Overlay), reason, names[addr], addr, ", with which the pod has connections", probeTimeout)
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
		host, pod := doctor.Real{}, netip.PrefixFrom(addr, 32)
		chain, err := host.Refuses(pod)
		if err != nil || chain == "" { // a kernel without nf_tables has no such filter
			continue
		}
		if closed, err := host.SurelyRefuses(pod); moves && err == nil && closed != "" {
			out.refuse(fix, "its firewall (%s) drops packets forwarded to %s, so the pod would be unreachable", closed, addr)
		} else {
			out.warn("the firewall of %s (%s) drops packets forwarded to %s, unless a rule that drover can't judge accepts them; %s", out.node, chain, addr, fix)
		}
	}
}

func overlayFix(o configs.Overlay) string {
	fix := fmt.Sprintf("open UDP port %d between the nodes", o.Port)
	switch o.Backend {
	case state.Routed:
		return "the overlay routed needs one Ethernet for all nodes, which lets a host use a second MAC address"
	case state.WireGuard:
		fix = fmt.Sprintf("open UDP ports %d and %d between the nodes, and UDP port %d on the devices drover-wg0 and drover-wg1", o.Port, o.Port+1, o.VXLANPort())
	}
	if o.VXLANPort() == route.DefaultPort {
		fix += "; Calico with VXLAN drops port 4789 from hosts outside its cluster"
	}
	return fix
}
