package route

import (
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
)

// ErrNoIPv6 means that this host's kernel does not support IPv6.
var ErrNoIPv6 = errors.New("this host's kernel has no IPv6: it was booted with ipv6.disable=1, or built without")

// HasIPv6 reports whether this host's kernel supports IPv6, even if it is disabled on some devices.
func HasIPv6() bool {
	_, err := os.Stat(filepath.Join(settings, "ipv6"))
	return err == nil
}

// minMTU6 is the smallest MTU that carries IPv6 (RFC 8200, section 5). The kernel turns IPv6 off on a narrower device.
const minMTU6 = 1280

// CheckIPv6 returns why pods can't have IPv6 addresses on this host, or nil.
func (r *Router) CheckIPv6() error {
	if !HasIPv6() {
		return ErrNoIPv6
	}
	under, err := r.underlay()
	if err != nil {
		return nil //nolint:nilerr // Set reports it
	}
	if mtu := r.podMTU(under); mtu < minMTU6 {
		return fmt.Errorf("pods' MTU on this node is %d, and IPv6 needs %d: raise the MTU of %s to %d, or give pods the annotation drover.dev/ip-family: IPv4",
			mtu, minMTU6, under.Attrs().Name, mtuOf(under)+minMTU6-mtu)
	}
	return nil
}

// withoutIPv6 returns d without its IPv6 network and addresses.
func (d Desired) withoutIPv6() Desired {
	d.PodCIDR6 = netip.Prefix{}
	d.Pods = slices.DeleteFunc(slices.Clone(d.Pods), func(p Pod) bool { return p.Addr.Is6() })
	return d
}

// cidr6 returns the IPv6 pod network from the last Set. It is not valid if pods have no IPv6 addresses.
func (r *Router) cidr6() netip.Prefix {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.desired.cidr6
}

// forwardIPv6 enables IPv6 forwarding in the calling thread's network namespace. The kernel then drops routes learned from
// router advertisements, possibly the host's default route, and ignores further advertisements, except on devices with
// accept_ra=2. forwardIPv6 therefore sets that value first on the devices that accepted advertisements.
func forwardIPv6(log *slog.Logger) error {
	if setting("ipv6/conf/all/forwarding") == "1" {
		return nil
	}
	devices, err := os.ReadDir(filepath.Join(settings, "ipv6/conf"))
	if err != nil {
		return err
	}
	for _, d := range devices {
		conf := "ipv6/conf/" + d.Name()
		if d.Name() == "all" || d.Name() == "default" || setting(conf+"/accept_ra") != "1" || setting(conf+"/forwarding") != "0" {
			continue
		}
		if err := (sysctl{conf + "/accept_ra", "2"}).write(); err != nil {
			return err
		}
	}
	log.Info("this host forwards IPv6 from now on, and goes on learning routes from routers", "sysctl", "net.ipv6.conf.all.forwarding=1")
	return sysctl{"ipv6/conf/all/forwarding", "1"}.write()
}
