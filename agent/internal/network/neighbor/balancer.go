package neighbor

import (
	"net/netip"
	"time"

	"github.com/drover-mesh/drover/agent/gossip"
	"github.com/drover-mesh/drover/state"
)

// takeoverDelay lets an agent restart without losing the LoadBalancer addresses. A takeover breaks their connections, because
// those are translated on the node that answers.
const takeoverDelay = 20 * time.Second

// leads reports whether this node is the first live one of LoadBalancerNodes.
func (p *Proxy) leads(now time.Time) bool {
	if len(p.LoadBalancerNodes) == 0 {
		return false
	}
	seen := make(map[string]time.Time)
	for _, node := range p.LoadBalancerNodes {
		seen[node] = p.seen[node]
	}
	for _, m := range p.Members() {
		if m.State == gossip.Alive {
			seen[m.Node] = now
		}
	}
	p.seen = seen
	for _, node := range p.LoadBalancerNodes {
		if node == p.Node || now.Sub(seen[node]) < takeoverDelay {
			return node == p.Node
		}
	}
	return false
}

func loadBalancers(v state.View) (addrs []netip.Addr) {
	for _, service := range v.Objects(state.ObjectService) {
		if a, _ := v.ServiceAddress(service.Key()); a.LoadBalancerIP.IsValid() {
			addrs = append(addrs, a.LoadBalancerIP)
		}
	}
	return addrs
}
