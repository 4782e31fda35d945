package routing

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"reflect"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/route"
)

// routesPerCheck is how many pods and nodes an idle node checks in each reconcileInterval, on average.
const routesPerCheck = 20

// routeChecks spares a large mesh most checks of its routes, each of which reads them all. One is still made whenever the kernel has
// announced a change of a link, an address, a neighbour, a route, a rule or a setting. The zero value skips none.
type routeChecks struct {
	mu      sync.Mutex
	news    func() bool
	applied *route.Desired
	at      time.Time
}

// listen subscribes to the kernel's announcements, until stop is called.
func (c *routeChecks) listen() (stop func(), err error) {
	routes, err := subscribe(unix.NETLINK_ROUTE, unix.RTNLGRP_LINK, unix.RTNLGRP_NEIGH, unix.RTNLGRP_TC,
		unix.RTNLGRP_IPV4_IFADDR, unix.RTNLGRP_IPV4_ROUTE, unix.RTNLGRP_IPV4_RULE, unix.RTNLGRP_IPV4_NETCONF,
		unix.RTNLGRP_IPV6_IFADDR, unix.RTNLGRP_IPV6_ROUTE, unix.RTNLGRP_IPV6_RULE, unix.RTNLGRP_IPV6_NETCONF)
	if err != nil {
		return nil, err
	}
	filter, err := subscribe(unix.NETLINK_NETFILTER, unix.NFNLGRP_NFTABLES)
	if err != nil {
		return nil, errors.Join(err, unix.Close(routes))
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.applied, c.news = nil, func() bool { return cmp.Or(discardAll(routes, notARP), discardAll(filter, namesRouterTable)) }
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.news = nil
		_, _ = unix.Close(routes), unix.Close(filter) // they were only read
	}, nil
}

func subscribe(protocol int, groups ...int) (fd int, err error) {
	if fd, err = unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, protocol); err != nil {
		return -1, err
	}
	address := &unix.SockaddrNetlink{Family: unix.AF_NETLINK}
	for _, group := range groups {
		address.Groups |= 1 << (group - 1)
	}
	if err := unix.Bind(fd, address); err != nil {
		return -1, errors.Join(err, unix.Close(fd))
	}
	return fd, nil
}

// discardAll reports whether a socket had a datagram that matters, or has lost some.
func discardAll(fd int, matters func([]byte) bool) (news bool) {
	const most = 10_000
	buffer := make([]byte, 8<<10) // the kernel's NLMSG_GOODSIZE
	for range most {
		n, err := unix.Read(fd, buffer)
		if errors.Is(err, unix.EAGAIN) {
			return news
		}
		news = news || err != nil || matters(buffer[:n])
	}
	return true
}

// notARP is false for the neighbours that the kernel learns and forgets by itself, as it always does on a LAN.
func notARP(datagram []byte) bool {
	messages, err := syscall.ParseNetlinkMessage(datagram)
	return err != nil || slices.ContainsFunc(messages, func(m syscall.NetlinkMessage) bool {
		if m.Header.Pid != 0 || m.Header.Type != unix.RTM_NEWNEIGH && m.Header.Type != unix.RTM_DELNEIGH {
			return true
		}
		n, err := netlink.NeighDeserialize(m.Data)
		return err != nil || n.State&netlink.NUD_PERMANENT != 0
	})
}

// namesRouterTable reports whether a change may be in one of the tables that [route.Router.Set] repairs. Others change all the time.
func namesRouterTable(datagram []byte) bool {
	return slices.ContainsFunc([]string{"drover-clients", "drover-clusters", "drover-anchors"}, func(table string) bool {
		return bytes.Contains(datagram, []byte(table))
	})
}

// set calls apply, unless d is known to be in place.
func (c *routeChecks) set(ctx context.Context, d route.Desired, apply func(context.Context, route.Desired) error) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	trusted := reconcileInterval * time.Duration((len(d.Pods)+len(d.Peers))/routesPerCheck)
	if c.news != nil && c.applied != nil && time.Since(c.at) < trusted && reflect.DeepEqual(d, *c.applied) && !c.news() {
		return nil
	}
	c.applied = nil
	if err := apply(ctx, d); err != nil {
		return err
	}
	c.applied, c.at = &d, time.Now()
	return nil
}

// forget makes the next set apply its routes.
func (c *routeChecks) forget() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.applied = nil
}
