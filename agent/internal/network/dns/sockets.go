package dns

import (
	"errors"
	"fmt"
	"net/netip"
	"os"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/podconfig"
)

// An endpoint describes one of the resolver's sockets.
type endpoint struct {
	addr netip.Addr
	kind int // SOCK_DGRAM or SOCK_STREAM
}

// endpoints includes IPv6 whenever the kernel has it, so that a mesh can turn it on later.
func endpoints() (all []endpoint) {
	_, noIPv6 := os.Stat("/proc/sys/net/ipv6")
	for _, addr := range podconfig.Nameservers() {
		if addr.Is4() || noIPv6 == nil {
			all = append(all, endpoint{addr, unix.SOCK_DGRAM}, endpoint{addr, unix.SOCK_STREAM})
		}
	}
	return all
}

// openSockets copies the sockets of the running resolver, or opens new ones if there is none.
func openSockets(lockPath string) (all []*os.File, err error) {
	pid, err := holder(lockPath)
	if err != nil {
		return nil, err
	}
	for i, e := range endpoints() {
		var fd int
		if pid != 0 {
			fd, err = copyDescriptor(pid, firstSocket+i)
		} else {
			fd, err = e.listen()
		}
		if errors.Is(err, unix.EADDRINUSE) {
			err = fmt.Errorf("%w; bind the host's own DNS server to specific addresses (dnsmasq: bind-interfaces)", err)
		}
		if err != nil {
			closeAll(all)
			return nil, fmt.Errorf("listening on %s: %w", netip.AddrPortFrom(e.addr, port), err)
		}
		all = append(all, os.NewFile(uintptr(fd), "socket"))
	}
	return all, nil
}

func closeAll(files []*os.File) {
	for _, f := range files {
		_ = f.Close()
	}
}

func copyDescriptor(pid, fd int) (int, error) {
	process, err := unix.PidfdOpen(pid, 0)
	if err != nil {
		return 0, err
	}
	defer unix.Close(process)
	return unix.PidfdGetfd(process, fd, 0)
}

// listen avoids package net: passing one of its sockets to a child would make it blocking for every process that has it.
func (e endpoint) listen() (int, error) {
	family, at := unix.AF_INET6, unix.Sockaddr(&unix.SockaddrInet6{Addr: e.addr.As16(), Port: port})
	if e.addr.Is4() {
		family, at = unix.AF_INET, &unix.SockaddrInet4{Addr: e.addr.As4(), Port: port}
	}
	fd, err := unix.Socket(family, e.kind|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return 0, err
	}
	// An answer that waits in a moving pod's queue counts against the send buffer, and a full one would block all answers.
	const buffer = 16 << 20
	if e.kind == unix.SOCK_DGRAM {
		_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_SNDBUFFORCE, buffer) // denied in a user namespace
	}
	err = errors.Join(unix.SetsockoptInt(fd, unix.SOL_IP, unix.IP_FREEBIND, 1), unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1), unix.Bind(fd, at))
	if err == nil && e.kind == unix.SOCK_STREAM {
		err = unix.Listen(fd, maxTotal)
	}
	if err != nil {
		return 0, errors.Join(err, unix.Close(fd))
	}
	return fd, nil
}

// localRoute delivers packets for addr to this host. The address is on no device, so that neither the kernel nor a program picks
// it as the host's own.
func localRoute(addr netip.Addr) *netlink.Route {
	const loopback = 1
	return &netlink.Route{
		Dst: netlink.NewIPNet(addr.AsSlice()), LinkIndex: loopback, Table: unix.RT_TABLE_LOCAL, Type: unix.RTN_LOCAL, Scope: netlink.SCOPE_HOST,
	}
}
