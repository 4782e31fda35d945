package routing

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"path/filepath"
	"slices"

	"github.com/drover-mesh/drover/agent/doctor"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/route"
	"github.com/drover-mesh/drover/agent/tunnel"
	"github.com/drover-mesh/drover/configs"
	"github.com/drover-mesh/drover/internal/traversal"
	"github.com/drover-mesh/drover/state"
)

// Devices are this host's routes and tunnels. The agent opens them before it joins the mesh.
type Devices struct {
	Router  *route.Router
	Tunnels *tunnel.Tunnels // nil without encryption
}

// Open takes over this host's routes and tunnels, or creates them. detach is the command prefix that runs a program where it
// outlives the agent.
func Open(ctx context.Context, c configs.Config, detach []string, log *slog.Logger) (*Devices, error) {
	config := route.Config{
		Node: c.Node, Underlay: c.Address.Addr(), PodCIDR: c.PodCIDR, NodeCIDR: c.NodeCIDR,
		VNI: int(c.Overlay.VNI), Port: int(VXLANPort(c.Overlay)), Ethernet: c.Overlay.Backend == state.Routed, Gateway: c.Gateway, Log: log.With("part", "route"),
	}
	r := &Devices{}
	if c.Overlay.Backend == state.WireGuard {
		program, err := node.Command("tunnel")
		if err != nil {
			return nil, err
		}
		config.Tunnelled = tunnel.Overhead
		r.Tunnels, err = tunnel.Open(tunnel.Config{
			Dir: filepath.Join(c.StateDir, "tunnels"), Port: c.Overlay.Port, VXLAN: VXLANPort(c.Overlay), VNI: c.Overlay.VNI,
			Program: slices.Concat(detach, program), Log: log.With("part", "tunnel"),
			NAT: tunnel.NAT{
				Node: c.Node, Addr: c.Address.Addr(), Hidden: c.Tunnelled() && len(c.Endpoints) == 0, RunDir: c.RunDir, RelayRate: int64(c.RelayRate),
				Inner: []netip.Prefix{c.PodCIDR, c.PodCIDR6, c.NodeCIDR},
			},
		})
		if err != nil {
			return nil, err
		}
	}
	warnOfOverlap(log, c.PodCIDR, c.PodCIDR6)
	var err error
	if r.Router, err = route.Open(ctx, config); err != nil {
		return nil, errors.Join(err, r.Close())
	}
	return r, nil
}

// Traversal implements [traversal.Reporter].
func (r *Devices) Traversal(ctx context.Context) (traversal.Status, error) {
	if r.Tunnels == nil {
		return traversal.Status{}, nil
	}
	return r.Tunnels.Traversal(ctx)
}

// Close releases the router. Routes and tunnels keep working.
func (r *Devices) Close() (err error) {
	if r.Router != nil {
		err = r.Router.Close()
	}
	if r.Tunnels != nil {
		err = errors.Join(err, r.Tunnels.Close())
	}
	return err
}

// warnOfOverlap logs other users of the pod networks, which the pods' routes make unreachable from this host.
func warnOfOverlap(log *slog.Logger, networks ...netip.Prefix) {
	for _, pods := range networks {
		if !pods.IsValid() {
			continue
		}
		used, err := doctor.Real{}.Uses(pods)
		if err != nil {
			log.Warn("could not check whether the pod network is already in use", "err", err)
		} else if used != "" {
			log.Warn("the pod network overlaps addresses of other containers or hosts, which become unreachable; run drover doctor for a fix", "podCIDR", pods, "host", used)
		}
	}
}

// VXLANPort returns the port of the overlay's VXLAN packets, whether or not tunnels carry them.
func VXLANPort(o configs.Overlay) uint16 {
	if o.Backend != state.WireGuard {
		return o.Port
	}
	return cmp.Or(o.InnerPort, route.DefaultPort)
}
