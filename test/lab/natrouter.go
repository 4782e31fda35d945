package lab

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"sync"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"

	"github.com/drover-mesh/drover/test/wan"
)

// The private network behind every router. Hosts count up from the first.
const (
	lanRouter = "192.168.1.1"
	lanHost   = 10
)

// natRouters are the network namespaces between sites and the WAN, by the site that each belongs to. They end with the WAN's process.
type natRouters map[string]*natRouter

type natRouter struct {
	ns netns.NsHandle

	mu     sync.Mutex
	public netip.Addr
}

// of returns the router that a site is behind.
func (all natRouters) of(s Site) (*natRouter, error) {
	for _, name := range []string{s.Name, s.NAT} {
		if r := all[name]; r != nil {
			return r, nil
		}
	}
	return nil, fmt.Errorf("site %s is not behind NAT", s.Name)
}

// inNamespace calls f on a thread that ends afterwards. Without a namespace it makes one.
func inNamespace(ns *netns.NsHandle, f func() error) error {
	done := make(chan error)
	go func() {
		runtime.LockOSThread()
		var err error
		if ns.IsOpen() {
			err = netns.Set(*ns)
		} else {
			*ns, err = netns.New()
		}
		if err == nil {
			err = f()
		}
		done <- err
	}()
	return <-done
}

// script runs a program that reads its commands, such as ip -batch.
func script(commands string, argv ...string) error {
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.Stdin = strings.NewReader(commands)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", argv[0], err, out)
	}
	return nil
}

func ip(commands string, args ...any) error {
	return script(fmt.Sprintf(commands, args...), "ip", "-batch", "-")
}

// natRules returns the packet filter of a kind of router.
func natRules(kind string) string {
	in, out := "", "masquerade"
	closed := `iifname "wan0" ct state new drop`
	input, forward := closed, closed
	switch kind {
	case Cloud:
		in, forward = fmt.Sprintf(`iifname "wan0" ip daddr 10.77.0.0/16 dnat ip to 192.168.1.%d`, lanHost), ""
	case OpenInput:
		input = ""
	case CGNAT:
		out += " fully-random"
	}
	return fmt.Sprintf(`table inet router {
	chain in { type nat hook prerouting priority dstnat; %s
	}
	chain out { type nat hook postrouting priority srcnat; oifname "wan0" meta nfproto ipv4 %s
	}
	chain input { type filter hook input priority filter; %s
	}
	chain forward { type filter hook forward priority filter; %s
	}
}`, in, out, input, forward)
}

// open makes the router of a site, and returns its end of the WAN. It also leads the network pods there, if that is valid. A router
// knows the MTU of its link, which is 0 for the usual one.
func (all natRouters) open(s Site, pods netip.Prefix, mtu int) (wan.Site, error) {
	r := &natRouter{ns: netns.None(), public: s.Address}
	err := inNamespace(&r.ns, func() error {
		errs := []error{
			ip("link add lan type bridge\nlink set lan up\naddr add %s/24 dev lan\naddr add fe80::1/64 dev lan nodad\nroute add %s dev lan\n", lanRouter, s.Address6),
			script(natRules(s.NAT), "nft", "-f", "-"),
		}
		if pods.IsValid() {
			errs = append(errs, ip("route add %s via 192.168.1.%d\n", pods, lanHost))
		}
		for path, value := range map[string]string{
			"ipv4/ip_forward": "1", "ipv6/conf/all/forwarding": "1", "netfilter/nf_conntrack_udp_timeout": "30", "netfilter/nf_conntrack_udp_timeout_stream": "30",
		} {
			errs = append(errs, os.WriteFile("/proc/sys/net/"+path, []byte(value), 0))
		}
		return errors.Join(errs...)
	})
	site := wan.Site{Name: s.Name, Prefixes: []netip.Prefix{netip.PrefixFrom(s.Address, 24), netip.PrefixFrom(s.Address6, 128)}}
	if pods.IsValid() {
		site.Prefixes = append(site.Prefixes, pods)
	}
	if err == nil {
		site.Device, err = wan.OpenDevice(wan.Device{
			NetNS: fmt.Sprint("/proc/self/fd/", int(r.ns)), Name: wanDevice, MTU: max(1280, min(cmp.Or(mtu, wanMTU), wanMTU)),
			Addresses: []netip.Prefix{netip.PrefixFrom(s.Address, 32)}, Routes: wanRoutes(),
		})
	}
	if err != nil {
		return site, fmt.Errorf("making the router of site %s: %w", s.Name, err)
	}
	all[s.Name] = r
	return site, nil
}

// plugLAN connects a site to its router, or disconnects it.
func (l *Lab) plugLAN(routers natRouters, s Site, on bool) error {
	r, err := routers.of(s)
	if err != nil {
		return err
	}
	_ = inNamespace(&r.ns, func() error { return ip("link del to-%s\n", s.Name) }) // usually there is none
	if !on {
		return nil
	}
	init, err := l.init(s.Name)
	if err != nil {
		return err
	}
	mac := append(net.HardwareAddr{0x02, 0}, s.Address.AsSlice()...) // the same after a reboot
	err = inNamespace(&r.ns, func() error {
		return ip("link add to-%s master lan up type veth peer name %s address %s netns %d\nneigh flush dev lan\n", s.Name, wanDevice, mac, init)
	})
	if err != nil {
		return err
	}
	host := lanHost
	if routers[s.Name] == nil {
		host += int(s.Address.As4()[2])
	}
	commands := "link set wan0 up\n"
	if s.NAT != IPv6Only {
		commands += fmt.Sprintf("addr add 192.168.1.%d/24 dev wan0\nroute add default via %s\n", host, lanRouter)
	}
	if s.NAT == IPv6Only || s.NAT == Cloud {
		commands += fmt.Sprintf("addr add %s/128 dev wan0 nodad\nroute add ::/0 via fe80::1 dev wan0\n", s.Address6)
	}
	return l.InNetwork(s.Name, func() error { return ip("%s", commands) })
}

func (r *natRouter) flush() error {
	return inNamespace(&r.ns, func() error { return netlink.ConntrackTableFlush(netlink.ConntrackTable) })
}

func (r *natRouter) renumber() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	old, next := r.public, r.public.As4()
	next[3] = next[3]%254 + 1
	r.public = netip.AddrFrom4(next)
	err := inNamespace(&r.ns, func() error {
		return ip("addr add %s/32 dev wan0\naddr del %s/32 dev wan0\n", net.IP(next[:]), old)
	})
	return errors.Join(err, r.flush())
}
