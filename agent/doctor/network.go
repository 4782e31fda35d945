package doctor

import (
	"context"
	"errors"
	"fmt"
	"net/netip"

	"github.com/drover-mesh/drover/internal/traversal"
	"github.com/drover-mesh/drover/state"
)

// The overlay's overhead per packet, in bytes.
const (
	vxlanBytes     = 50   // outer IP, UDP, VXLAN and inner Ethernet headers (RFC 7348, section 5)
	wireguardBytes = 60   // IP, UDP, WireGuard's data message
	minMTU         = 1280 // smallest pod MTU that carries IPv6 (RFC 8200, section 5)
)

func checkNetwork(_ context.Context, host Host, cfg Config) []Finding {
	findings := checkMTU(host, cfg)
	if cfg.Overlay == state.WireGuard {
		findings = append(findings, checkWireGuard(host, cfg))
	}
	if cfg.PodCIDR6.IsValid() {
		_, err := host.Read("/proc/sys/net/ipv6/conf/all/forwarding")
		if err != nil {
			err = errors.New("this kernel has no IPv6")
		}
		findings = append(findings, findingFor("ipv6", "pods have IPv6 addresses (podCIDR6), so they can't run on a host without IPv6", "there", err, Fail,
			"remove ipv6.disable=1 from the kernel command line and reboot # or boot a kernel with CONFIG_IPV6"))
	}
	return findings
}

func checkWireGuard(host Host, cfg Config) Finding {
	const why = "it encrypts pod traffic between nodes"
	if err := host.Try(NFTables, cfg); err != nil { // needed to drop unencrypted pod traffic
		return findingFor("wireguard", why, "", fmt.Errorf("it needs nf_tables: %w", err), Fail, "modprobe nf_tables # or boot a kernel with CONFIG_NF_TABLES")
	}
	const fix = "modprobe wireguard # or boot a kernel with CONFIG_WIREGUARD"
	missing := host.Try(WireGuard, cfg)
	if missing == nil {
		return findingFor("wireguard", why, "in the kernel", nil, OK, "")
	}
	if err := host.Try(TUN, cfg); err != nil {
		return findingFor("wireguard", why, "", fmt.Errorf("not in the kernel (%w), and the user-space fallback needs tun", missing), Fail, fix)
	}
	return findingFor("wireguard", why, "", fmt.Errorf("runs in user space, which is slower: %w", missing), Warn, fix)
}

func checkMTU(host Host, cfg Config) []Finding {
	const why = "pod traffic is encapsulated in this network; nodes should have the same MTU, because a connection keeps its packet size across a move"
	if cfg.NodeCIDR.Contains(cfg.Address) {
		return checkTunnelledMTU(host)
	}
	device, err := host.Device(cfg.Address)
	if err != nil {
		fix := "ip addr # then correct \"address\" in the agent's configuration"
		if !cfg.Address.IsValid() {
			fix = "pass the agent's configuration with --config"
		}
		return []Finding{findingFor("mtu", why, "", err, Warn, fix)}
	}
	inner := device.MTU
	if cfg.Overlay != state.Routed {
		inner -= vxlanBytes
	}
	if cfg.Overlay == state.WireGuard {
		inner -= wireguardBytes
	}
	if cfg.NodeCIDR.IsValid() {
		inner = min(inner, minMTU)
	}
	f := Finding{Check: "mtu", Level: OK, Found: fmt.Sprintf("%d on %s, %d for pods", device.MTU, device.Name, inner), Why: why}
	switch {
	case inner < minMTU && cfg.PodCIDR6.IsValid():
		f.Level, f.Why = Fail, fmt.Sprintf("pods have IPv6 addresses (podCIDR6), and IPv6 needs an MTU of %d", minMTU)
		f.Cure = fmt.Sprintf("ip link set %s mtu %d # if the network carries that; otherwise use a mesh without --pod-cidr6", device.Name, device.MTU+minMTU-inner)
	case inner < minMTU:
		f.Level, f.Why = Warn, "pods' packets are too small for IPv6, which this mesh does not use, and for QUIC"
		f.Cure = fmt.Sprintf("ip link set %s mtu 1500 # if the underlying network supports it", device.Name)
	}
	return []Finding{f}
}

// checkTunnelledMTU is for a node behind NAT, whose pods have the least MTU on any link.
func checkTunnelledMTU(host Host) []Finding {
	const need = minMTU + vxlanBytes + wireguardBytes + traversal.Overhead
	f := Finding{Check: "mtu", Level: OK, Found: fmt.Sprint(minMTU, " for pods"), Why: fmt.Sprintf("below %d, pods' packets travel in fragments, which some routers drop", need)}
	if device, err := host.Device(netip.Addr{}); err == nil {
		f.Found = fmt.Sprintf("%d on %s, %s", device.MTU, device.Name, f.Found)
		if device.MTU < need {
			f.Level, f.Cure = Warn, fmt.Sprintf("ip link set %s mtu 1500 # if the underlying network supports it", device.Name)
		}
	}
	return []Finding{f}
}
