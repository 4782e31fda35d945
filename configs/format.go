package configs

import (
	"bytes"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
)

// Format returns a configuration file that Parse reads as c. It writes the host-specific fields, and other fields only if they
// differ from the default.
func (c Config) Format() []byte {
	var b bytes.Buffer
	line := func(field, value string) { fmt.Fprintf(&b, "%s: %s\n", field, value) }
	unless := func(standard, field, value string) {
		if value != standard {
			line(field, text(value))
		}
	}
	d := Default()
	line("node", text(c.Node))
	unless("", "site", c.Site)
	line("address", addrPort(c.Address))
	if c.Gossip.IsValid() && c.Gossip != netip.AddrPortFrom(c.Address.Addr(), gossipPort) {
		line("gossip", addrPort(c.Gossip))
	}
	if len(c.Join) > 0 {
		line("join", list(c.Join, addrPort))
	}
	if len(c.Endpoints) > 0 {
		line("endpoints", list(c.Endpoints, text))
	}
	if c.NodeCIDR.IsValid() {
		line("nodeCIDR", c.NodeCIDR.String())
	}
	if len(c.JoinEndpoints) > 0 {
		line("joinEndpoints", list(c.JoinEndpoints, text))
	}
	if len(c.Servers) > 0 {
		line("servers", list(c.Servers, text))
	} else if c.Role != "" {
		line("role", text(string(c.Role)))
	}
	unless("", "trust", string(c.Trust))
	unless(d.DeadServerAfter.String(), "deadServerAfter", c.DeadServerAfter.String())
	unless(d.Lease.String(), "lease", c.Lease.String())
	unless(d.TrafficWindow.String(), "trafficWindow", c.TrafficWindow.String())
	line("podCIDR", c.PodCIDR.String()) // IPv4
	if c.PodCIDR6.IsValid() {
		line("podCIDR6", text(c.PodCIDR6.String()))
	}
	var overlay []string
	if c.Overlay.Backend != d.Overlay.Backend {
		overlay = append(overlay, "backend: "+string(c.Overlay.Backend))
	}
	if c.Overlay.VNI != d.Overlay.VNI {
		overlay = append(overlay, fmt.Sprintf("vni: %d", c.Overlay.VNI))
	}
	if p := c.Overlay.Port; p != 0 && p != overlayPort(c.Overlay.Backend) {
		overlay = append(overlay, fmt.Sprintf("port: %d", p))
	}
	if c.Overlay.InnerPort != 0 {
		overlay = append(overlay, fmt.Sprintf("innerPort: %d", c.Overlay.InnerPort))
	}
	if len(overlay) > 0 {
		line("overlay", "{"+strings.Join(overlay, ", ")+"}")
	}
	if c.Gateway {
		line("gateway", "true")
	}
	if bgp := c.BGP.format(); bgp != "" {
		b.WriteString("bgp:\n" + bgp)
	}
	if name := c.Neighbors.Interface; name != "" {
		b.WriteString("neighbors:\n")
		line("  interface", text(name))
		if nodes := c.Neighbors.LoadBalancerNodes; nodes != nil {
			line("  loadBalancerNodes", list(nodes, text))
		}
	}
	if len(c.Labels) > 0 {
		b.WriteString("labels:\n")
		for _, name := range slices.Sorted(maps.Keys(c.Labels)) {
			fmt.Fprintf(&b, "  %s: %s\n", text(name), text(c.Labels[name]))
		}
	}
	unless(d.Identity, "identity", c.Identity)
	unless(d.StateDir, "stateDir", c.StateDir)
	unless(d.RunDir, "runDir", c.RunDir)
	unless((&Config{RunDir: c.RunDir}).socket(), "socket", c.socket())
	unless(d.CgroupDriver, "cgroupDriver", c.CgroupDriver)
	unless((&Config{CgroupDriver: c.CgroupDriver}).cgroupParent(), "cgroupParent", c.cgroupParent())
	if s := c.PageStore; s.Limit != 0 || c.pageStore() != (&Config{RunDir: c.RunDir}).pageStore() {
		line("pageStore", fmt.Sprintf("{dir: %s, limit: %s}", text(s.Dir), text(s.Limit.String())))
	}
	unless(d.DiskLimit.String(), "diskLimit", c.DiskLimit.String())
	unless(d.KeepLimit.String(), "keepLimit", c.KeepLimit.String())
	if r := c.Registries; r.AuthFile != "" || len(r.Insecure)+len(r.Mirrors) > 0 {
		b.WriteString("registries:\n")
		unless("", "  authFile", r.AuthFile)
		if len(r.Insecure) > 0 {
			line("  insecure", list(r.Insecure, text))
		}
		if len(r.Mirrors) > 0 {
			b.WriteString("  mirrors:\n")
		}
		for _, registry := range slices.Sorted(maps.Keys(r.Mirrors)) {
			line("    "+text(registry), list(r.Mirrors[registry], text))
		}
	}
	if r := c.Rebalance; r.Sustain != 0 && r != d.Rebalance {
		line("rebalance", r.format())
	}
	if h := c.Health; h.HookEvery != 0 && h != d.Health {
		line("health", h.format())
	}
	if b := c.Backup; b.Every != 0 && b.format() != d.Backup.format() {
		line("backup", b.format())
	}
	unless("", "bulkRate", c.BulkRate.String())
	unless("", "relayRate", c.RelayRate.String())
	if c.Log != d.Log {
		line("log", fmt.Sprintf("{level: %s, format: %s}", c.Log.Level, c.Log.Format))
	}
	if c.Metrics.Listen.IsValid() {
		line("metrics", "{listen: "+addrPort(c.Metrics.Listen)+"}")
	}
	if c.Offline.NoSecrets {
		line("offline", "{noSecrets: true}")
	}
	if c.Drills.Enabled {
		line("drills", "{enabled: true}")
	}
	unless("", "drill", c.Drill)
	return b.Bytes()
}

// text formats a YAML string, quoting it if YAML might read it as another type.
func text(s string) string {
	const letters = "abcdefghijklmnopqrstuvwxyz"
	if s != "" && strings.Trim(s, letters+"0123456789-") == "" && strings.Contains(letters, s[:1]) && !slices.Contains(words, s) {
		return s
	}
	return fmt.Sprintf("%q", s)
}

// addrPort formats an address. Only IPv6 addresses need quotes, because of their brackets.
func addrPort(a netip.AddrPort) string {
	if a.Addr().Is4() {
		return a.String()
	}
	return text(a.String())
}

// words are the strings that YAML 1.1 or 1.2 reads as booleans or null.
var words = []string{"true", "false", "yes", "no", "on", "off", "y", "n", "null"}

func list[T any](values []T, name func(T) string) string {
	var parts []string
	for _, v := range values {
		parts = append(parts, name(v))
	}
	return "[" + strings.Join(parts, ", ") + "]"
}
