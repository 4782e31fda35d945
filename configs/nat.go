package configs

import (
	"fmt"
	"net"
	"net/netip"
	"strconv"

	"github.com/drover-mesh/drover/state"
)

const maxJoinEndpoints = 16

func (k checker) nat(c *Config) {
	for _, f := range []struct {
		field string
		set   bool
	}{{"endpoints", len(c.Endpoints) > 0}, {"nodeCIDR", c.NodeCIDR.IsValid()}, {"joinEndpoints", len(c.JoinEndpoints) > 0}} {
		k.assert(!f.set || c.Overlay.Backend == state.WireGuard, f.field, "NAT needs the overlay wireguard")
	}
	k.assert(len(c.Endpoints) <= state.MaxEndpoints, "endpoints", "there are %d", len(c.Endpoints))
	for i, host := range c.Endpoints {
		err := state.CheckEndpoint(host)
		k.assert(err == nil, fmt.Sprintf("endpoints[%d]", i), "%v", err)
	}
	unique(k, "endpoints", c.Endpoints)
	k.assert(len(c.JoinEndpoints) <= maxJoinEndpoints, "joinEndpoints", "there are %d", len(c.JoinEndpoints))
	for i, text := range c.JoinEndpoints {
		host, port, _ := net.SplitHostPort(text)
		number, err := strconv.ParseUint(port, 10, 16)
		_, noAddr := netip.ParseAddr(host)
		k.assert(err == nil && number > 0 && (noAddr == nil || state.CheckEndpoint(host) == nil), fmt.Sprintf("joinEndpoints[%d]", i), "%.60q is not HOST:PORT", text)
	}
	if p := c.NodeCIDR; p.IsValid() {
		k.assert(p.Addr().Is4() && p.Bits() >= 16 && p.Bits() <= 28, "nodeCIDR", "%s is not valid", p)
		k.assert(p.Masked() == p, "nodeCIDR", "%s is an address in a network; the network is %s", p, p.Masked())
		k.assert(!p.Overlaps(c.PodCIDR), "nodeCIDR", "%s overlaps the podCIDR %s", p, c.PodCIDR)
	}
	if c.Tunnelled() {
		k.assert(c.gossip().Addr() == c.Address.Addr(), "gossip", "a node in the nodeCIDR has only the address %s", c.Address.Addr())
		k.assert(len(c.Endpoints)+len(c.JoinEndpoints) > 0, "address", "%s is in the nodeCIDR, so the node needs endpoints or joinEndpoints", c.Address.Addr())
	}
}
