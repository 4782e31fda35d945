package enroll

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/internal/endpoint"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/transport"
)

// reach is how other nodes will reach a joining host.
type reach struct {
	tunnelled bool // by an address from the node CIDR
	endpoints []string
}

// judge dials a joining host back, and decides how it can take part. A refusal leaves its token unused.
func (e *Enroller) judge(ctx context.Context, who requester, r transport.EnrolRequest, use state.UseToken) (reach, error) {
	if !r.Dialled.IsValid() { // an older host
		return reach{}, nil
	}
	if err := e.checkToken(ctx, use); err != nil { // nobody else may make this node send packets, or learn addresses
		return reach{}, err
	}
	v, self := e.State.View(), e.Self
	cidr := v.Network().NodeCIDR
	if e.NodeCIDR.IsValid() && !cidr.IsValid() {
		return reach{}, api.Errorf(api.Unavailable, "", "node %s has not finished creating the mesh", e.Node)
	}
	if len(r.Endpoints) > 0 {
		return reach{tunnelled: true, endpoints: r.Endpoints}, e.checkEndpoints(ctx, v, r)
	}
	// This node is behind NAT if it has no public address at all, or if the host reached it through a forwarded port.
	translated := cidr.Contains(self.Addr.Addr()) || r.Dialled != self.Addr && len(self.Endpoints) > 0
	unaware := !translated && r.Dialled != self.Addr // the host has come through a forwarded port, or a load balancer
	if r.Dialled != self.Addr && r.Address.Addr() == self.Addr.Addr() {
		return reach{}, refuse("give this host another address; or create the mesh again, with --overlay wireguard --endpoint "+r.Dialled.Addr().String(),
			"node %s is behind NAT, and has the same private address as this host, %s", e.Node, self.Addr.Addr())
	}
	if err := checkUnique(v, who, r); err != nil {
		return reach{}, err
	}
	seen, err := e.checkAddress(ctx, who, r, translated)
	switch {
	case unaware && seen.IsValid() && seen != self.Addr.Addr():
		return reach{}, e.refuseWithoutEndpoint(v, r)
	case r.Kubernetes != nil && translated:
		return reach{}, refuse(kubernetesFix, "Kubernetes nodes can't join through NAT yet, and node %s is behind one", e.Node)
	case err == nil && translated && isPublic(r.Address.Addr()):
		return reach{tunnelled: true, endpoints: []string{r.Address.Addr().String()}}, nil
	case err == nil:
		return reach{tunnelled: translated}, nil
	case v.Backend() != state.WireGuard || r.Kubernetes != nil:
		return reach{}, err
	case unaware:
		return reach{}, e.refuseWithoutEndpoint(v, r)
	}
	return reach{tunnelled: true}, nil
}

// refuseWithoutEndpoint is for a host that would look for this node at its private address.
func (e *Enroller) refuseWithoutEndpoint(v state.View, r transport.EnrolRequest) error {
	fix := fmt.Sprintf("add endpoints: [%q] to the configuration of %s, and restart its agent", r.Dialled.Addr(), e.Node)
	if v.Backend() != state.WireGuard || r.Kubernetes != nil {
		fix = natFix(r)
	}
	return refuse(fix, "node %s is behind NAT, and does not know its public address: it listens at %s", e.Node, e.Self.Addr)
}

// checkToken returns the refusal that a token would get.
func (e *Enroller) checkToken(ctx context.Context, use state.UseToken) error {
	try := func() state.Result {
		v, use := e.State.View(), use
		if v.FeatureLevel() == state.LevelBase {
			use.FeatureLevel = state.LevelBase
		}
		_, r := v.Try(use)
		return r
	}
	if try().OK {
		return nil
	}
	if err := e.State.Sync(ctx); err != nil { // the token may be newer than the view
		return api.Errorf(api.Unavailable, "", "node %s could not check the token: %w", e.Node, err)
	}
	if r := try(); !r.OK {
		return e.refused(use.ID, r)
	}
	return nil
}

const kubernetesFix = "give all nodes addresses that reach each other, as a VPN does; see docs/network/nat.md"

func refuse(fix, format string, args ...any) error {
	return api.Errorf(api.FailedPrecondition, "", format, args...).WithCure(fix)
}

// checkUnique refuses a host that has another node's address. No tunnel helps then: it would take that node's packets for its own.
// Nodes behind NAT don't use the addresses of their hosts, so those may be alike.
func checkUnique(v state.View, who requester, r transport.EnrolRequest) error {
	addr, seen := r.Address.Addr(), addrOf(who.from)
	switch holder, cidr := v.HolderOf(addr, r.Node), v.Network().NodeCIDR; {
	case cidr.Contains(addr):
		return refuse("give this host another address", "%s is in the mesh's node CIDR %s", addr, cidr)
	case holder == "":
		return nil
	case addr != seen && v.Backend() != state.WireGuard:
		return refuse(natFix(r), "%s is the address of node %s, and this host is behind NAT: the mesh sees it as %s", addr, holder, seen)
	default:
		return refuse("give this host another address; or, if that node is gone for good: drover node rm "+holder, "%s is the address of node %s", addr, holder)
	}
}

func natFix(r transport.EnrolRequest) string {
	if r.Kubernetes != nil {
		return "Kubernetes nodes can't be behind NAT yet: " + kubernetesFix
	}
	return "use a mesh with --overlay wireguard, which works through NAT; or connect the sites by a VPN, and set --address"
}

// checkAddress returns why the mesh can't use the address that a host has, or as which address the host sees this node.
func (e *Enroller) checkAddress(ctx context.Context, who requester, r transport.EnrolRequest, translated bool) (here netip.Addr, err error) {
	addr, seen := r.Address.Addr(), addrOf(who.from)
	if !addr.IsValid() || addr.IsUnspecified() {
		return here, refuse(natFix(r), "this host has no IPv4 address that leads to node %s", e.Node)
	}
	if len(r.Nonce) == 0 {
		return here, nil
	}
	from := e.Self.Addr.Addr()
	if translated {
		from = netip.Addr{}
	}
	switch here, err = r.DialBack(ctx, from, []netip.AddrPort{r.Address}); {
	case err == nil:
		return here, nil
	case addr != seen:
		return here, refuse(natFix(r), "node %s can't reach this host at %s, because it is behind NAT: the mesh sees it as %s", e.Node, r.Address, seen)
	}
	return here, refuse("open the ports of docs/start/requirements.md in the firewalls of this host and its network",
		"node %s can't reach this host at %s: nothing arrives on that UDP port", e.Node, r.Address)
}

// checkEndpoints refuses endpoints that don't lead to the host.
func (e *Enroller) checkEndpoints(ctx context.Context, v state.View, r transport.EnrolRequest) error {
	if v.Backend() != state.WireGuard {
		return refuse("create the mesh with --overlay wireguard; or connect the sites by a VPN, and set --address",
			"--endpoint needs the overlay wireguard, and this mesh has %s", v.Backend())
	}
	if reason := (state.Node{Endpoints: r.Endpoints}).CheckContact(); reason != "" {
		return api.Errorf(api.InvalidArgument, "", "%s", reason)
	}
	addrs, err := endpoint.Resolve(ctx, r.Endpoints...)
	if err != nil {
		return refuse("correct --endpoint", "node %s can't resolve the endpoint: %v", e.Node, err)
	}
	if slices.Contains(addrs, r.Dialled.Addr()) && r.Address.Port() == r.Dialled.Port() {
		return refuse("name this host's own public address, or leave --endpoint out", "the endpoint %s leads to node %s", r.Dialled.Addr(), e.Node)
	}
	if len(r.Nonce) == 0 {
		return nil
	}
	switch _, err := r.DialBack(ctx, netip.Addr{}, endpoint.WithPort(addrs, r.Address.Port())); {
	case errors.Is(err, transport.ErrNoRoute):
		return refuse("add an endpoint in that node's IP version, or leave --endpoint out", "node %s has no route to %s", e.Node, strings.Join(r.Endpoints, ", "))
	case err != nil:
		return refuse("forward and open the ports of docs/network/nat.md; or leave --endpoint out, which needs no open port",
			"node %s can't reach this host at %s, UDP port %d", e.Node, strings.Join(r.Endpoints, ", "), r.Address.Port())
	}
	return nil
}

func addrOf(a net.Addr) netip.Addr {
	if udp, ok := a.(*net.UDPAddr); ok {
		return udp.AddrPort().Addr().Unmap()
	}
	return netip.Addr{}
}

// isPublic excludes the range of carriers' NAT (RFC 6598).
func isPublic(a netip.Addr) bool {
	return a.IsGlobalUnicast() && !a.IsPrivate() && !netip.MustParsePrefix("100.64.0.0/10").Contains(a)
}

// Entrances returns where a host outside the tunnels reaches a node, as HOST:PORT, the likeliest first. A hidden node has none.
func Entrances(n state.Node, nodeCIDR netip.Prefix) (all []string) {
	for _, host := range n.Endpoints {
		all = append(all, net.JoinHostPort(host, strconv.Itoa(int(n.Addr.Port()))))
	}
	switch {
	case nodeCIDR.Contains(n.Addr.Addr()):
		return all
	case isPublic(n.Addr.Addr()):
		return append([]string{n.Addr.String()}, all...)
	}
	return append(all, n.Addr.String())
}

// outside gives places the addresses at which a joining host reaches them, and drops those of hidden nodes.
func outside(ctx context.Context, v state.View, places []transport.Place) (all []transport.Place) {
	for _, p := range places {
		n, _ := v.Node(p.Node)
		addrs, _ := endpoint.Resolve(ctx, n.Endpoints...) // the others may do
		for _, addr := range endpoint.WithPort(addrs, p.Addr.Port()) {
			all = append(all, transport.Place{Node: p.Node, Addr: addr})
		}
		if !v.Network().NodeCIDR.Contains(p.Addr.Addr()) {
			all = append(all, p)
		}
	}
	return all
}
