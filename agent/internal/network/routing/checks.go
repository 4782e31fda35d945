package routing

import (
	"context"
	"errors"
	"reflect"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/route"
)

// routesPerCheck is how many pods and nodes an idle node checks in each reconcileInterval, on average.
const routesPerCheck = 20

// routeChecks spares a large mesh most checks of its routes, each of which reads them all. One is still made whenever the kernel has
// announced a change of a link, an address, a route, a rule or a setting. The zero value skips none.
type routeChecks struct {
	mu      sync.Mutex
	news    func() bool
	applied *route.Desired
	at      time.Time
}

// listen subscribes to the kernel's announcements, until stop is called.
func (c *routeChecks) listen() (stop func(), err error) {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.NETLINK_ROUTE)
	if err != nil {
		return nil, err
	}
	address := &unix.SockaddrNetlink{Family: unix.AF_NETLINK}
	for _, group := range []int{
		unix.RTNLGRP_LINK, unix.RTNLGRP_TC, unix.RTNLGRP_IPV4_IFADDR, unix.RTNLGRP_IPV4_ROUTE, unix.RTNLGRP_IPV4_RULE, unix.RTNLGRP_IPV4_NETCONF,
		unix.RTNLGRP_IPV6_IFADDR, unix.RTNLGRP_IPV6_ROUTE, unix.RTNLGRP_IPV6_RULE, unix.RTNLGRP_IPV6_NETCONF,
	} {
		address.Groups |= 1 << (group - 1)
	}
	if err := unix.Bind(fd, address); err != nil {
		return nil, errors.Join(err, unix.Close(fd))
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.applied, c.news = nil, func() bool { return discardAll(fd) }
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.news = nil
		_ = unix.Close(fd)
	}, nil
}

// discardAll reports whether a socket had messages, or has lost some.
func discardAll(fd int) bool {
	const most = 10_000
	for n := range most {
		if _, err := unix.Read(fd, make([]byte, 1)); errors.Is(err, unix.EAGAIN) {
			return n > 0
		}
	}
	return true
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
