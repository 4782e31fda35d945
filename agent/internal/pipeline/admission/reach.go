package admission

import (
	"context"
	"fmt"
	"time"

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
	passes, err := echo.Passes(ctx, source.Addr.Addr(), probeTimeout)
	if err == nil && !passes {
		out.refuse(overlayFix(ck.Overlay), "pod traffic does not pass between it and %s (%s): the overlay carried no probe there and back in %v",
			p.Source, source.Addr.Addr(), probeTimeout)
	}
	return err
}

func overlayFix(o configs.Overlay) string {
	const calico = "; Calico with VXLAN drops port 4789 from hosts outside its cluster"
	switch {
	case o.Backend == state.Routed:
		return "the overlay routed needs one Ethernet for all nodes, which lets a host use a second MAC address"
	case o.Backend == state.WireGuard:
		return fmt.Sprintf("open UDP ports %d and %d between the nodes, and UDP port %d on the devices drover-wg0 and drover-wg1%s", o.Port, o.Port+1, route.DefaultPort, calico)
	case o.Port == route.DefaultPort:
		return fmt.Sprintf("open UDP port %d between the nodes%s", o.Port, calico)
	}
	return fmt.Sprintf("open UDP port %d between the nodes", o.Port)
}
