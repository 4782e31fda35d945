package lab

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/state"
)

// The kinds of routers, for [Host.NAT]. All have the same private network, and forget an idle UDP flow after 30 s.
const (
	Cloud     = "cloud"      // 1:1 NAT, and a public IPv6 address
	Home      = "home"       // masquerades, keeps ports if it can, and lets nothing new in
	OpenInput = "open-input" // the same without a firewall, so a peer's early packet takes the port
	CGNAT     = "cgnat"      // like Home, with a random port for each flow
	IPv6Only  = "ipv6"       // no IPv4; lets nothing new in
)

// NATKinds returns the kinds of routers.
func NATKinds() []string { return []string{Cloud, Home, OpenInput, CGNAT, IPv6Only} }

func (o *Options) checkNAT() error {
	names, reachable, some := SiteNames(o.Sites), false, false
	for i, name := range append(names, ClientSite) {
		kind := o.Hosts[name].NAT
		shared := slices.Contains(names, kind) && slices.Contains([]string{Home, OpenInput, CGNAT}, o.Hosts[kind].NAT)
		switch {
		case kind != "" && name == ClientSite:
			return errors.New("the outside host can't be behind NAT")
		case kind != "" && !shared && !slices.Contains(NATKinds(), kind):
			return fmt.Errorf("site %s: %q is no kind of NAT: want one of %v, or a site with an IPv4 router to share", name, kind, NATKinds())
		}
		server := i < min(3, len(names)) && !o.Strict || i == len(names)-1 && o.Strict
		some, reachable = some || kind != "", reachable || server && (kind == "" || kind == Cloud)
	}
	switch {
	case some && (o.Overlay == state.Routed || o.BGP):
		return errors.New("sites behind NAT can't share an Ethernet")
	case !some || o.Bare:
	case o.Overlay != state.WireGuard:
		return errors.New("NAT needs WireGuard: add --overlay wireguard")
	case !reachable:
		return errors.New("one server must be reachable: give it the NAT cloud, or none")
	}
	return nil
}

// NodeAddress returns the address of a site's agent, unless the lab is bare.
func (s Site) NodeAddress() netip.Addr {
	if s.NAT == "" {
		return s.Address
	}
	addr := state.DefaultNodeCIDR().Addr().As4()
	addr[3] = s.Address.As4()[2]
	return netip.AddrFrom4(addr)
}

// natYAML is the part of a site's configuration that a lab with NAT adds.
func (l *Lab) natYAML(me Site) string {
	sites := l.Sites()
	if !slices.ContainsFunc(sites, func(s Site) bool { return s.NAT != "" }) {
		return ""
	}
	six := slices.ContainsFunc(sites, func(s Site) bool { return s.NAT == IPv6Only })
	var endpoints, entrances []string
	for i, s := range sites {
		if s.NAT != "" && s.NAT != Cloud {
			continue
		}
		for _, addr := range []netip.Addr{s.Address, s.Address6} {
			if addr.Is6() && !(six && l.isServer(i)) {
				continue
			}
			if s.Name == me.Name && (s.NAT == Cloud || addr.Is6()) {
				endpoints = append(endpoints, fmt.Sprintf("%q", addr))
			} else if s.Name != me.Name && l.isServer(i) {
				entrances = append(entrances, fmt.Sprintf("%q", netip.AddrPortFrom(addr, quicPort)))
			}
		}
	}
	gateway := me.Name == sites[0].Name // a pod behind NAT can't answer the outside host directly
	return fmt.Sprintf("nodeCIDR: %s\nendpoints: [%s]\njoinEndpoints: [%s]\ngateway: %t\n",
		state.DefaultNodeCIDR(), strings.Join(endpoints, ", "), strings.Join(entrances, ", "), gateway)
}

// FlushNAT makes a site's router forget all connections, as a restart does.
func (l *Lab) FlushNAT(ctx context.Context, site string) error {
	return l.tellRouter(ctx, "nat/flush", url.Values{"site": {site}}, "flushing the router of site "+site)
}

// Renumber gives a site's router the next public IPv4 address: 10.77.N.2 after 10.77.N.1, and so on.
func (l *Lab) Renumber(ctx context.Context, site string) error {
	return l.tellRouter(ctx, "nat/renumber", url.Values{"site": {site}}, "changing the public address of site "+site)
}

// KillRelay ends the relay of a site as a crash would. A running agent starts another.
func (l *Lab) KillRelay(site string) error {
	path, err := l.Path(site, "/run/drover/relay.sock")
	if err != nil {
		return err
	}
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd) //nolint:errcheck // nothing is written
	if err := unix.Connect(fd, &unix.SockaddrUnix{Name: path}); err != nil {
		return fmt.Errorf("finding the relay of site %s: %w", site, err)
	}
	process, err := unix.GetsockoptUcred(fd, unix.SOL_SOCKET, unix.SO_PEERCRED)
	if err != nil {
		return err
	}
	return unix.Kill(int(process.Pid), unix.SIGKILL)
}
