package network

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/route"
	"github.com/drover-mesh/drover/agent/tunnel"
	"github.com/drover-mesh/drover/state"
)

// desired is the data plane that the committed state asks for.
func desired(v state.View) route.Desired {
	d := route.Desired{PodCIDR6: v.PodCIDR6()}
	for _, n := range v.Nodes() {
		d.Peers = append(d.Peers, route.Peer{Node: n.Name, Underlay: n.Addr.Addr()})
	}
	protocols := map[state.IPProtocol]uint8{state.TCP: unix.IPPROTO_TCP, state.UDP: unix.IPPROTO_UDP}
	for _, p := range v.Pods() {
		var ports []route.HostPort
		for _, port := range p.Needs.HostPorts {
			ports = append(ports, route.HostPort{Port: port.Port, To: port.To, Protocol: protocols[port.Protocol]})
		}
		for _, addr := range p.Addrs() {
			d.Pods = append(d.Pods, route.Pod{UID: p.UID, Addr: addr, Node: p.Node, HostPorts: ports})
		}
	}
	return d
}

// plan is all of the committed state that a node's data plane follows from. Equal states have plans that are deeply equal.
type plan struct {
	routes  route.Desired
	tunnels []tunnel.Peer // without this node
}

func planOf(node string, v state.View) plan {
	p := plan{routes: desired(v)}
	for _, n := range v.Nodes() {
		if n.Name != node {
			p.tunnels = append(p.tunnels, tunnel.Peer{Node: n.Name, Underlay: n.Addr.Addr(), Tunnels: n.Tunnels})
		}
	}
	return p
}

// Router is the host's router for those who may come before its first Set: a restarted agent takes up its moves and
// pods as soon as it can ask the mesh, and only then learns the routes. They wait.
type Router struct {
	*route.Router
	Tunnels *tunnel.Tunnels // below the overlay; nil without encryption
	first   sync.Once
	ready   chan struct{} // closed by the first Set
}

// apply makes the data plane of a node that of a plan.
func (r *Router) apply(ctx context.Context, p plan) error {
	if r.Tunnels == nil {
		return r.Set(ctx, p.routes)
	}
	var err error
	p.routes.Tunnels, err = r.tunnelled(ctx, p.tunnels)
	return errors.Join(err, r.Set(ctx, p.routes))
}

// tunnelled sees to the tunnels, and returns the device by which each peer is sent to.
func (r *Router) tunnelled(ctx context.Context, peers []tunnel.Peer) (map[string]string, error) {
	mtu, err := r.UnderlayMTU()
	if err != nil {
		return nil, err
	}
	return r.Tunnels.Set(ctx, mtu-tunnel.Overhead, peers)
}

// due says that there is something to do for the tunnels.
func (r *Router) due() <-chan struct{} {
	if r.Tunnels == nil {
		return nil
	}
	return r.Tunnels.Due()
}

// every is repairEvery, or less while there is more to do.
func (r *Router) every() time.Duration {
	if r.Tunnels != nil && !r.Tunnels.Settled() {
		return time.Second
	}
	return reconcileInterval
}

// Set is [route.Router.Set].
func (r *Router) Set(ctx context.Context, d route.Desired) error {
	err := r.Router.Set(ctx, d)
	if err == nil {
		r.first.Do(func() { close(r.ready) })
	}
	return err
}

// Prepare is [route.Router.PreparePod], once there are routes. What the pod sends is withheld if it asks for that.
func (r *Router) Prepare(ctx context.Context, s state.Pod, hold bool) (netns string, err error) {
	select {
	case <-r.ready:
	case <-ctx.Done():
		return "", fmt.Errorf("waiting for this node's first routes: %w", ctx.Err())
	}
	netns, err = r.PreparePod(ctx, s.UID, s.Addrs(), hold)
	if err == nil && s.CommitsOutput() {
		err = r.Withhold(s.UID)
	}
	return netns, err
}
