// Package endpoint finds the addresses of a host that is named by an IP address or a DNS name.
package endpoint

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
)

// maxAddresses limits what one name resolves to.
const maxAddresses = 4

// Resolve returns the addresses of the hosts: first those that this host has a route to, and among those IPv4 first. It fails only
// if there is none.
func Resolve(ctx context.Context, hosts ...string) ([]netip.Addr, error) {
	var all []netip.Addr
	var errs []error
	for _, host := range hosts {
		addrs, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
		for i, a := range addrs {
			addrs[i] = a.Unmap()
		}
		all, errs = append(all, best(addrs)[:min(len(addrs), maxAddresses)]...), append(errs, err)
	}
	if len(all) == 0 {
		return nil, errors.Join(errs...)
	}
	return slices.Compact(best(all)), nil
}

// best sorts in a way that does not depend on the order of a name server's answer.
func best(addrs []netip.Addr) []netip.Addr {
	slices.SortFunc(addrs, netip.Addr.Compare)
	var routed, others []netip.Addr
	for _, a := range addrs {
		if hasRoute(a) {
			routed = append(routed, a)
		} else {
			others = append(others, a)
		}
	}
	return append(routed, others...)
}

// hasRoute reports whether this host can send to an address. It sends nothing.
func hasRoute(to netip.Addr) bool {
	conn, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(netip.AddrPortFrom(to, 9)))
	return err == nil && conn.Close() == nil
}

// WithPort adds a port to each address.
func WithPort(addrs []netip.Addr, port uint16) (all []netip.AddrPort) {
	for _, a := range addrs {
		all = append(all, netip.AddrPortFrom(a, port))
	}
	return all
}
