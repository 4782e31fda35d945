package route

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// sysctl is one setting, by its path below /proc/sys/net.
type sysctl struct{ path, value string }

// write applies the setting in the calling thread's network namespace (see inside). A setting that the kernel lacks (IPv6 or
// MPTCP not built in) is not an error, because the feature to disable is absent. A value that is already correct is written
// anyway: a device whose value was never written inherits later changes to the default (net/ipv4/devinet.c,
// devinet_copy_dflt_conf).
func (s sysctl) write() error {
	now := setting(s.path)
	if now == "" {
		return nil
	}
	if err := os.WriteFile(filepath.Join(settings, s.path), []byte(s.value), 0); err != nil && now != s.value {
		return fmt.Errorf("setting net.%s to %s: %w", strings.ReplaceAll(s.path, "/", "."), s.value, err)
	}
	return nil
}

const settings = "/proc/sys/net"

// setting returns a sysctl's value in the calling thread's network namespace, or "" if it does not exist.
func setting(path string) string {
	now, _ := os.ReadFile(filepath.Join(settings, path)) // sysctls are world-readable
	return strings.TrimSpace(string(now))
}

func writeAll(all []sysctl) error {
	var errs []error
	for _, s := range all {
		errs = append(errs, s.write())
	}
	return errors.Join(errs...)
}

// deviceSysctls returns the settings for the overlay and for every pod's host device. Reverse path filtering is off, because a
// moving pod sends from a place that no route points to yet. Redirects are off, and a brief loss of carrier does not end a
// hold.
func deviceSysctls(device string, ipv6 bool) []sysctl {
	conf := "ipv4/conf/" + device
	return append([]sysctl{
		{conf + "/forwarding", "1"},
		{conf + "/rp_filter", "0"},
		{conf + "/send_redirects", "0"},
		{conf + "/accept_redirects", "0"},
		{conf + "/arp_evict_nocarrier", "0"},
	}, ipv6Sysctls(device, ipv6)...)
}

// ipv6Sysctls returns settings that either disable IPv6 or limit a device to the addresses assigned to it. The device then
// generates no address, not even a link-local one, and ignores router advertisements, which a pod could send. Apply them before
// the device is up.
func ipv6Sysctls(device string, on bool) []sysctl {
	conf := "ipv6/conf/" + device
	if !on {
		return []sysctl{{conf + "/disable_ipv6", "1"}}
	}
	return []sysctl{
		{conf + "/addr_gen_mode", "1"}, // IN6_ADDR_GEN_MODE_NONE
		{conf + "/forwarding", "0"},    // only "all" matters. A router would send multicast joins to the pod
		{conf + "/accept_ra", "0"},
		{conf + "/accept_redirects", "0"},
		{conf + "/ndisc_evict_nocarrier", "0"},
		{conf + "/disable_ipv6", "0"},
	}
}

// overlaySysctls returns the settings for the overlay device only. The device accepts this host's own packets, which come back
// when a node diverts them to a local pod. On a shared Ethernet it must not answer ARP for the host's address, because the
// overlay is only for nodes.
func overlaySysctls(device string) []sysctl {
	conf := "ipv4/conf/" + device
	return []sysctl{{conf + "/accept_local", "1"}, {conf + "/arp_ignore", "1"}}
}

// podSysctls are for the inside of a pod's namespace. MPTCP is off because CRIU can't dump it, and Go programs listen with
// it by default.
func podSysctls(device string, ipv6 bool) []sysctl {
	return append([]sysctl{
		{"mptcp/enabled", "0"},
		{"ipv4/conf/all/rp_filter", "0"},
		{"ipv4/conf/" + device + "/rp_filter", "0"},
		{"ipv4/conf/all/send_redirects", "0"},
		{"ipv4/conf/" + device + "/send_redirects", "0"},
		{"ipv4/conf/" + device + "/accept_redirects", "0"},
		{"ipv4/conf/" + device + "/arp_notify", "0"},
	}, ipv6Sysctls(device, ipv6)...)
}
