package doctor

import (
	"context"
	"fmt"
	"net/netip"
	"strings"

	"github.com/drover-mesh/drover/internal/firewall"
)

// directedFirewall is a Host that tells the two directions of pod traffic apart.
type directedFirewall interface {
	drops(pods netip.Prefix, d firewall.Direction) (chain string, err error)
}

// checkFirewall finds a firewall that drops forwarded pod traffic. Pods could move to such a host, but would be unreachable.
func checkFirewall(_ context.Context, host Host, cfg Config) []Finding {
	if !cfg.PodCIDR.IsValid() {
		return nil
	}
	missing := cfg.PodCIDR.String()
	chain, err := host.Refuses(cfg.PodCIDR)
	if directed, ok := host.(directedFirewall); ok {
		for _, d := range []firewall.Direction{firewall.ToPods, firewall.FromPods} {
			if err == nil && chain == "" {
				chain, err = directed.drops(cfg.PodCIDR, d)
				missing = fmt.Sprintf("connections %s %s", d, cfg.PodCIDR)
			}
		}
	}
	if err == nil && chain != "" {
		err = fmt.Errorf("%s drops forwarded packets, and has no rule that accepts %s", chain, missing)
	}
	fix := fmt.Sprintf("iptables -I DOCKER-USER -s %[1]s -j ACCEPT; iptables -I DOCKER-USER -d %[1]s -j ACCEPT # Docker; others: docs/network/network.md", cfg.PodCIDR)
	if strings.Contains(chain, "firewalld") {
		fix = fmt.Sprintf(firewalldFix, cfg.PodCIDR)
	}
	return []Finding{findingFor("firewall", "the host must forward packets to and from pods", "allows traffic to and from pods", err, Warn, fix)}
}

// The zone accepts what comes from pods, and the policy what goes to them.
const firewalldFix = "firewall-cmd --permanent --zone=trusted --add-source=%s; firewall-cmd --permanent --new-policy=drover; " +
	"for s in add-ingress-zone=ANY add-egress-zone=trusted set-target=ACCEPT; do firewall-cmd --permanent --policy=drover --$s; done; firewall-cmd --reload"
