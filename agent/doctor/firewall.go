package doctor

import (
	"context"
	"fmt"
)

// checkFirewall finds a firewall that drops forwarded pod traffic. Pods could move to such a host, but would be unreachable.
func checkFirewall(_ context.Context, host Host, cfg Config) []Finding {
	if !cfg.PodCIDR.IsValid() {
		return nil
	}
	fix := fmt.Sprintf("iptables -I DOCKER-USER -s %[1]s -j ACCEPT; iptables -I DOCKER-USER -d %[1]s -j ACCEPT # Docker; others: docs/network/network.md", cfg.PodCIDR)
	chain, err := host.Refuses(cfg.PodCIDR)
	if err == nil && chain != "" {
		err = fmt.Errorf("%s drops forwarded packets, and has no rule that accepts %s", chain, cfg.PodCIDR)
	}
	return []Finding{findingFor("firewall", "the host must forward packets to and from pods", "allows pod traffic", err, Warn, fix)}
}
