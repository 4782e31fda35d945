package routing

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/network/catalog"
	"github.com/drover-mesh/drover/agent/internal/network/nat"
	"github.com/drover-mesh/drover/agent/route"
	"github.com/drover-mesh/drover/agent/tunnel"
	"github.com/drover-mesh/drover/state"
)

// Router is the host's router and its tunnels. A restarted agent resumes its moves and pods before it has set any routes, so
// [Router.Prepare] waits for the first successful [Router.Set].
type Router struct {
	*route.Router
	Tunnels *tunnel.Tunnels // carry the overlay; nil without encryption
	hooks   Hooks
	checks  routeChecks
	first   sync.Once
	ready   chan struct{} // closed by the first Set
}

// Hooks are what other parts add to a router.
type Hooks struct {
	// Sandbox returns the network namespace that the CNI has set up for a kubelet's pod. It is nil on a plain host.
	Sandbox func(uid string) (netns string, err error)
	// BeforePod, if set, runs before a host pod's network is prepared. A restore calls it again while the pod is frozen.
	BeforePod func(context.Context, state.Pod) error
	// AfterFlush, if set, runs when an nftables table was deleted, as by the reload of a firewall.
	AfterFlush func(context.Context)
	// NAT sets the tunnels instead of the router, if the mesh has nodes behind NAT. It is nil without tunnels.
	NAT *nat.Keeper
}

// NewRouter returns a router that has set no routes yet.
func NewRouter(d *Devices, hooks Hooks) *Router {
	return &Router{Router: d.Router, Tunnels: d.Tunnels, hooks: hooks, ready: make(chan struct{})}
}

// Set calls [route.Router.Set], and unblocks Prepare if it succeeds.
func (r *Router) Set(ctx context.Context, d route.Desired) error {
	err := r.Router.Set(ctx, d)
	if err == nil {
		r.first.Do(func() { close(r.ready) })
	}
	return err
}

// Prepare waits for the first routes and calls [route.Router.PreparePod]. For a pod with output commit, it also withholds
// outgoing packets. A kubelet's pod is attached instead.
func (r *Router) Prepare(ctx context.Context, s state.Pod, hold bool) (netns string, err error) {
	select {
	case <-r.ready:
	case <-ctx.Done():
		return "", fmt.Errorf("waiting for this node's first routes: %w", ctx.Err())
	}
	if s.Kubernetes != nil {
		return r.attach(ctx, s, hold)
	}
	if r.hooks.BeforePod != nil {
		if err := r.hooks.BeforePod(ctx, s); err != nil {
			return "", err
		}
	}
	netns, err = r.PreparePod(ctx, s.UID, s.Addrs(), hold)
	if err == nil && s.CommitsOutput() {
		err = r.Withhold(s.UID)
	}
	return netns, err
}

func (r *Router) attach(ctx context.Context, s state.Pod, hold bool) (netns string, err error) {
	if r.hooks.Sandbox == nil {
		return "", fmt.Errorf("pod %s needs a Kubernetes node", s.Name)
	}
	if netns, err = r.hooks.Sandbox(s.UID); err != nil {
		return "", err
	}
	return r.AttachPod(ctx, s.UID, s.Addrs(), netns, hold)
}

// apply sets the tunnels and routes of a plan.
func (r *Router) apply(ctx context.Context, p plan) error {
	if r.Tunnels == nil {
		return r.checks.set(ctx, p.routes, r.Set)
	}
	devices, behindNAT, err := r.hooks.NAT.Apply(ctx)
	var failed error
	if behindNAT {
		p.routes.Tunnels, p.routes.MaxMTU = devices, nat.PodMTU
	} else {
		p.routes.Tunnels, failed = r.setTunnels(ctx, p.tunnels)
	}
	return errors.Join(err, failed, r.checks.set(ctx, p.routes, r.Set))
}

// setTunnels configures the tunnels, and returns the device for each peer.
func (r *Router) setTunnels(ctx context.Context, peers []tunnel.Peer) (map[string]string, error) {
	mtu, err := r.UnderlayMTU()
	if err != nil {
		return nil, err
	}
	return r.Tunnels.Set(ctx, mtu-tunnel.Overhead, peers)
}

func (r *Router) afterFlush(ctx context.Context) {
	if r.checks.forget(); r.hooks.AfterFlush != nil {
		r.hooks.AfterFlush(ctx)
	}
}

// due signals when the tunnels need to be reconciled.
func (r *Router) due() <-chan struct{} {
	if r.Tunnels == nil {
		return nil
	}
	return r.hooks.NAT.Due()
}

// interval returns the time until the next reconcile. It is shorter while the tunnels are still being set up.
func (r *Router) interval() time.Duration {
	if r.Tunnels != nil && !r.Tunnels.Settled() {
		return time.Second
	}
	return reconcileInterval
}

// plan is the part of the committed state that determines a node's data plane. Equal states give deeply equal plans.
type plan struct {
	routes  route.Desired
	tunnels []tunnel.Peer // excludes this node
	// These only make it differ, because [Hooks.NAT] reads them itself.
	nodeCIDR  netip.Prefix
	endpoints [][]string
}

func planOf(node string, v state.View) plan {
	p := plan{routes: desired(v), nodeCIDR: v.Network().NodeCIDR}
	for _, n := range v.Nodes() {
		p.endpoints = append(p.endpoints, n.Endpoints)
		if n.Name != node {
			p.tunnels = append(p.tunnels, tunnel.Peer{Node: n.Name, Underlay: n.Addr.Addr(), Tunnels: n.Tunnels})
		} else if n.Kubernetes == nil {
			p.routes.Services = catalog.Ranges(v)
		}
	}
	return p
}

// Tracked reports whether the mesh uses a feature that depends on connection tracking.
func Tracked(v state.View) bool {
	return v.FeatureLevel() >= state.LevelNetwork &&
		(v.Network().Egress || len(v.Objects(state.ObjectService)) > 0 || len(v.Objects(state.ObjectNetworkPolicy)) > 0)
}

// desired returns the routes that the committed state calls for.
func desired(v state.View) route.Desired {
	d := route.Desired{PodCIDR6: v.PodCIDR6()}
	if d.Tracking = Tracked(v); v.Network().Egress {
		d.Masquerade, d.NoMasquerade = true, v.Network().NoMasquerade
	}
	for _, n := range v.Nodes() {
		d.Peers = append(d.Peers, route.Peer{Node: n.Name, Underlay: n.Addr.Addr()})
		if k := n.Kubernetes; k != nil {
			d.ClusterNodes = append(d.ClusterNodes, route.ClusterNode{
				Node: n.Name, Cluster: k.Cluster, ClusterCIDRs: k.ClusterCIDRs, PodCIDRs: k.PodCIDRs, SharedCIDR: k.SharedCIDR,
				APIService: k.APIService, APIEndpoints: k.APIEndpoints,
			})
		}
	}
	protocols := map[state.IPProtocol]uint8{state.TCP: unix.IPPROTO_TCP, state.UDP: unix.IPPROTO_UDP}
	for _, p := range v.Pods() {
		var ports []route.HostPort
		for _, port := range p.Needs.HostPorts {
			ports = append(ports, route.HostPort{Port: port.Port, To: port.To, Protocol: protocols[port.Protocol]})
		}
		for _, addr := range p.Addrs() {
			d.Pods = append(d.Pods, route.Pod{UID: p.UID, Addr: addr, Node: p.Node, HostPorts: ports, LocalPorts: v.LocalPorts(p.Needs), Kubernetes: p.Kubernetes != nil})
		}
	}
	return d
}
