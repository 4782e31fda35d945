package doctor

import (
	"context"
	"fmt"
	"net/netip"
)

// checkPodNetwork finds host networks that overlap the pod network. drover's routes take precedence and would cut them off.
func checkPodNetwork(_ context.Context, host Host, cfg Config) []Finding {
	const why = "the host could no longer reach its own addresses in the pod network, such as its other containers"
	const fix = "move the host's other containers to another network: default_subnet in /etc/containers/containers.conf (Podman), /etc/cni/net.d (containerd) " +
		"# or create the mesh with another one: drover mesh init --pod-cidr 10.90.0.0/16"
	var findings []Finding
	for _, pods := range []netip.Prefix{cfg.PodCIDR, cfg.PodCIDR6} {
		if !pods.IsValid() {
			continue
		}
		used, err := host.Uses(pods)
		if err == nil && used != "" {
			err = fmt.Errorf("the host has %s in %s", used, pods)
		}
		findings = append(findings, findingFor("pod network", why, pods.String(), err, cfg.conflictLevel(), fix))
	}
	if nodes := cfg.NodeCIDR; nodes.IsValid() {
		used, err := host.Uses(nodes)
		if err == nil && used != "" {
			err = fmt.Errorf("the host has %s in %s", used, nodes)
		}
		findings = append(findings, findingFor("node network", "the host sends everything for these addresses into the tunnels", nodes.String(), err, Fail,
			"renumber that network # or pass another --node-cidr to drover mesh init; or to drover mesh network, before any node behind NAT has joined"))
	}
	return findings
}
