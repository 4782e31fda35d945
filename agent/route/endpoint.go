package route

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"
)

// endpoint is a pod's network on this host: its namespace and its veth pair.
type endpoint struct {
	uid    string
	addrs  []netip.Addr // one or two, of different families
	path   string       // of the namespace
	device int          // index of its host device

	ns  netns.NsHandle
	pod *netlink.Handle // inside ns

	op   sync.Mutex // serializes Hold, Release, Divert and the other operations; see use
	gone bool       // removed, or the Router is closed; guarded by op

	deferred *deferred // nil unless new connections are deferred; guarded by op

	holdStart *holdStart // nil unless this process has begun a hold; guarded by op

	detoursAdded bool      // by this process; guarded by op
	detoursEnd   time.Time // when the last detour expires; zero if unknown; guarded by op

	// Guarded by Router.mu. Writers also hold op.
	state
	relay   netip.Addr // during a release, the relay neighbour in use for its address family
	waiting bool       // AttachPod has not given it the pod's traffic yet, so it has no routes
}

// state is the migration state of an endpoint.
type state struct {
	attached   bool       // the namespace is a sandbox, with the device of a CNI plugin; see AttachPod
	held       bool       // incoming packets are queued
	diverted   netip.Addr // incoming packets are forwarded to the node with this underlay address
	gate       byte       // the gate that queues outgoing packets, 1 or 2; 0 for none. See Withhold
	behind     bool       // the other gate still holds packets from before the last Turn
	hasDetours bool       // some of its connections are finished by remnants; see AddDetours
	remnant    uint32     // the ID of the remnant that this endpoint is or will become, or 0; see KeepClosing
	epoch      uint64     // with remnant: the pod's epoch after it left
}

// use runs f with exclusive access to the endpoint. It fails if the endpoint is gone, because a closed netlink handle would
// fall back to the caller's namespace.
func (ep *endpoint) use(f func() error) error {
	ep.op.Lock()
	defer ep.op.Unlock()
	if ep.gone {
		return fmt.Errorf("pod %s: %w", ep.uid, ErrNoPod)
	}
	return f()
}

// close releases this process's handles for the endpoint. The caller holds op.
func (ep *endpoint) close() error {
	ep.gone = true
	ep.endDeferring()
	ep.pod.Close()
	return wrap(ep.ns.Close(), "closing the namespace of pod %s", ep.uid)
}

// PreparePod creates the pod's network on this host and returns the path of its namespace. The address, route and devices are
// up on return, without duplicate address detection or ARP. From then on, packets for the pod that arrive over the overlay go
// to it, while this host's own packets go to the owner (see Set). With hold, packets for the pod queue until Release.
//
// An existing endpoint is completed, and held if hold is set. A diverted endpoint is refused, because its pod has to be removed
// first. Set must have been called once. addrs is an IPv4 address, an IPv6 address or one of each, in the same order on every
// host.
func (r *Router) PreparePod(ctx context.Context, uid string, addrs []netip.Addr, hold bool) (string, error) {
	if err := r.checkAddrs(uid, addrs); err != nil {
		return "", err
	}
	r.making.Lock()
	defer r.making.Unlock()
	if err := r.ready(ctx); err != nil {
		return "", err
	}
	r.mu.Lock()
	ep, mtu := r.pods[uid], r.mtu
	taken := slices.ContainsFunc(addrs, func(addr netip.Addr) bool { return r.at[addr] != ep })
	r.mu.Unlock()
	switch {
	case mtu == 0:
		return "", errors.New("preparing a pod's network: the overlay is not up: call Set first")
	case taken:
		return "", fmt.Errorf("pod %s: its uid, or one of its addresses %v, is in use here by another pod", uid, addrs)
	case ep == nil:
		var err error
		if ep, err = r.makeEndpoint(uid, addrs, mtu, hold); err != nil {
			return "", fmt.Errorf("preparing the network of pod %s: %w", uid, err)
		}
		return ep.path, nil
	}
	r.mu.Lock()
	diverted := ep.diverted
	r.mu.Unlock()
	if diverted.IsValid() {
		return "", fmt.Errorf("pod %s is diverted to %v and still stands here: remove it first", uid, diverted)
	}
	err := ep.use(func() error { return r.finish(ep) })
	if hold {
		err = errors.Join(err, r.Hold(uid))
	}
	return ep.path, errors.Join(err, r.setPods(ep))
}

func (r *Router) checkAddrs(uid string, addrs []netip.Addr) error {
	if len(addrs) == 0 || len(addrs) > 2 || len(addrs) == 2 && addrs[0].Is4() == addrs[1].Is4() {
		return fmt.Errorf("pod %s: addresses %v: need one, or one of each family", uid, addrs)
	}
	for _, addr := range addrs {
		if addr.Is6() && !r.cidr6().IsValid() {
			if err := r.CheckIPv6(); err != nil {
				return fmt.Errorf("pod %s has the address %v: %w", uid, addr, err)
			}
		}
		if err := checkPod(uid, addr, r.cfg.PodCIDR, r.cidr6()); err != nil {
			return err
		}
	}
	return nil
}

// ready returns an error if ctx has ended or the Router is closed. The caller holds making.
func (r *Router) ready(ctx context.Context) error {
	if r.closed {
		return errors.New("the router is closed")
	}
	return ctx.Err()
}

// makeEndpoint creates an endpoint. Its steps are ordered so that no packet reaches a pod that should be held. The caller does
// not hold mu.
func (r *Router) makeEndpoint(uid string, addrs []netip.Addr, mtu int, hold bool) (_ *endpoint, err error) {
	name := namePrefix + uid
	path := filepath.Join(r.cfg.NamesDir, name)
	if err := r.clear(uid, path); err != nil {
		return nil, err
	}
	if err := makeNamespace(r.cfg.NamesDir, name); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, r.clear(uid, path))
		}
	}()
	ns, err := openNamespace(path)
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, ns.Close())
		}
	}()
	st := state{held: hold}
	device, err := r.addVeth(record{uid, addrs, st}, ns, "eth0", mtu)
	if err != nil {
		return nil, err
	}
	ep := &endpoint{uid: uid, addrs: addrs, path: path, device: device, ns: ns, state: st}
	if hold {
		r.startCounting(ep)
	}
	if ep.pod, err = netlink.NewHandleAt(ns, unix.NETLINK_ROUTE, unix.NETLINK_INET_DIAG); err != nil {
		return nil, fmt.Errorf("opening netlink in its namespace: %w", err)
	}
	if err = r.finish(ep); err != nil {
		ep.pod.Close()
		return nil, err
	}
	r.mu.Lock()
	r.add(ep)
	r.mu.Unlock()
	return ep, r.setPods(ep)
}

// addVeth creates a pod's devices, of which peer is in ns, and returns the index of the host device.
func (r *Router) addVeth(rec record, ns netns.NsHandle, peer string, mtu int) (int, error) {
	veth := netlink.NewVeth(netlink.NewLinkAttrs())
	veth.Name, veth.HardwareAddr, veth.MTU = vethName(rec.uid), gatewayMAC(), mtu
	veth.PeerName, veth.PeerHardwareAddr, veth.PeerNamespace, veth.PeerMTU = peer, podMAC(rec.addrs[0]), netlink.NsFd(int(ns)), uint32(mtu)
	if err := r.host.LinkAdd(veth); err != nil {
		return 0, fmt.Errorf("making its devices: %w", err)
	}
	link, err := r.host.LinkByName(veth.Name)
	if err != nil {
		return 0, fmt.Errorf("reading its host device: %w", err)
	}
	return link.Attrs().Index, wrap(r.host.LinkSetAlias(link, rec.String()), "recording its state")
}

// add registers an endpoint. The caller holds mu or has exclusive access to the Router.
func (r *Router) add(ep *endpoint) {
	r.pods[ep.uid] = ep
	for _, addr := range ep.addrs {
		r.at[addr] = ep
		delete(r.sentOn, addr)
	}
}

// finish completes the setup of an endpoint. Every step is idempotent.
func (r *Router) finish(ep *endpoint) error {
	host := vethName(ep.uid)
	link, err := r.host.LinkByIndex(ep.device)
	if err != nil {
		return fmt.Errorf("reading its host device: %w", err)
	}
	err = inside(r.ns, func() error {
		return writeAll(append(deviceSysctls(host, ep.six()),
			sysctl{"ipv4/neigh/" + host + "/unres_qlen_bytes", fmt.Sprint(holdBytes)},
			sysctl{"ipv6/neigh/" + host + "/unres_qlen_bytes", fmt.Sprint(holdBytes)},
		))
	})
	if err != nil {
		return err
	}
	// With ARP off, the pod cannot change its neighbour entry, which would end a hold.
	if err := r.host.LinkSetARPOff(link); err != nil {
		return fmt.Errorf("switching ARP off: %w", err)
	}
	if err := r.host.LinkSetUp(link); err != nil {
		return fmt.Errorf("raising its host device: %w", err)
	}
	if err := errors.Join(r.repair(ep), ep.finishInside()); err != nil {
		return err
	}
	return running(r.host, ep.device)
}

// running waits until the device transmits. The second end of a veth pair to come up transmits at once. The first drops packets
// until the kernel's link watch has seen its carrier (net/core/link_watch.c).
func running(h *netlink.Handle, device int) error {
	return await(func() error {
		link, err := h.LinkByIndex(device)
		if err != nil {
			return fmt.Errorf("reading device %d: %w", device, err)
		}
		if link.Attrs().OperState != netlink.OperUp {
			return fmt.Errorf("device %s is %v, not up", link.Attrs().Name, link.Attrs().OperState)
		}
		return nil
	})
}

// await retries until try succeeds. It is for changes that the kernel completes shortly after its netlink reply.
func await(try func() error) error {
	const timeout = 5 * time.Second
	for begin := time.Now(); ; time.Sleep(time.Millisecond) {
		err := try()
		if err == nil {
			return nil
		}
		if time.Since(begin) > timeout {
			return fmt.Errorf("after %v: %w", timeout, err)
		}
	}
}

// finishInside completes the setup inside the pod's namespace.
func (ep *endpoint) finishInside() error {
	eth0, err := ep.eth0()
	if err != nil {
		return err
	}
	if err := inside(ep.ns, func() error { return writeAll(podSysctls(eth0.Attrs().Name, ep.six())) }); err != nil {
		return err
	}
	lo, err := ep.pod.LinkByName("lo")
	if err != nil {
		return fmt.Errorf("reading its lo: %w", err)
	}
	for _, link := range []netlink.Link{lo, eth0} {
		if err := ep.pod.LinkSetUp(link); err != nil {
			return fmt.Errorf("raising its %s: %w", link.Attrs().Name, err)
		}
	}
	for _, addr := range ep.addrs {
		if err := ep.finishAddress(addr, eth0); err != nil {
			return err
		}
	}
	return running(ep.pod, eth0.Attrs().Index)
}

// finishAddress assigns an address to the pod and adds its default route.
func (ep *endpoint) finishAddress(addr netip.Addr, eth0 netlink.Link) error {
	if err := assignAddr(ep.pod, eth0, addr); err != nil {
		return fmt.Errorf("setting its address %v: %w", addr, err)
	}
	err := ep.pod.NeighSet(&netlink.Neigh{
		LinkIndex: eth0.Attrs().Index, Family: familyOf(addr), State: netlink.NUD_PERMANENT, IP: ipOf(gateway(addr)), HardwareAddr: gatewayMAC(),
	})
	if err != nil {
		return fmt.Errorf("setting its gateway's neighbour: %w", err)
	}
	err = ep.pod.RouteAdd(ep.egress(addr, eth0.Attrs().Index))
	if err != nil && !errors.Is(err, unix.EEXIST) { // keep an existing route, so that a shut egress stays shut
		return fmt.Errorf("setting its default route: %w", err)
	}
	return nil
}

// six reports whether the pod has an IPv6 address.
func (ep *endpoint) six() bool { return slices.ContainsFunc(ep.addrs, netip.Addr.Is6) }

// eth0 returns the pod's end of the veth pair. In a sandbox it can have another name.
func (ep *endpoint) eth0() (netlink.Link, error) {
	if ep.attached {
		if link, err := ep.pod.LinkByName(spareName); err == nil {
			return link, nil
		}
	}
	link, err := ep.pod.LinkByName("eth0")
	return link, wrap(err, "reading its eth0")
}

// egress returns the default route for one of the pod's addresses. The gateway is on-link, so no second route leads out.
func (ep *endpoint) egress(addr netip.Addr, eth0 int) *netlink.Route {
	return &netlink.Route{Dst: everywhere(addr), LinkIndex: eth0, Gw: ipOf(ep.exit(addr)), Flags: int(netlink.FLAG_ONLINK)}
}

// clear removes a pod's host device and namespace, including partial ones left by an agent that was killed.
func (r *Router) clear(uid, path string) error {
	link, err := r.host.LinkByName(vethName(uid))
	switch {
	case errors.As(err, &netlink.LinkNotFoundError{}):
	case err != nil:
		return fmt.Errorf("reading device %s: %w", vethName(uid), err)
	default:
		if !isHostDevice(link) {
			return fmt.Errorf("device %s %w: rename or remove it (ip link del %[1]s)", vethName(uid), ErrForeign)
		}
		if err := r.host.LinkDel(link); err != nil {
			return fmt.Errorf("removing an old device: %w", err)
		}
	}
	return errors.Join(unparkAt(path), removeNamespace(path))
}

// clearUnknown calls clear for a pod without an endpoint.
func (r *Router) clearUnknown(uid string) error {
	if !uidPattern.MatchString(uid) {
		return fmt.Errorf("pod uid %q is none", uid)
	}
	return wrap(r.clear(uid, filepath.Join(r.cfg.NamesDir, namePrefix+uid)), "removing the network of pod %s", uid)
}

// isHostDevice distinguishes a pod's host device from a foreign device with the same name.
func isHostDevice(link netlink.Link) bool {
	return link.Type() == "veth" && bytes.Equal(link.Attrs().HardwareAddr, gatewayMAC())
}

// RemovePod removes the pod's network. It shuts egress first, so that the pod's sockets send no RST or FIN, whether or not its
// processes are alive. To kill the processes earlier, call ShutEgress first. A diverted pod leaves behind a route that forwards
// packets from nodes with a stale view, until Set no longer lists the pod. After KeepClosing it may also leave a remnant.
// Removing an unknown pod is not an error.
func (r *Router) RemovePod(ctx context.Context, uid string) error { return r.remove(ctx, uid, nil) }

// remove is RemovePod. If only is set, it removes no other endpoint of the pod.
func (r *Router) remove(ctx context.Context, uid string, only *endpoint) error {
	r.making.Lock()
	defer r.making.Unlock()
	if err := r.ready(ctx); err != nil {
		return err
	}
	r.mu.Lock()
	ep := r.pods[uid]
	r.mu.Unlock()
	if only != nil && ep != only {
		return nil
	}
	if ep == nil {
		return r.clearUnknown(uid)
	}
	err := ep.use(func() error {
		if err := ep.shut(); err != nil {
			r.cfg.Log.Warn("removing a pod's network without having shut its egress", "pod", uid, "err", err)
		}
		kept, lost := r.detach(ep)
		if lost != nil {
			r.cfg.Log.Warn("could not keep the closed connections of a pod that has left; they are lost", "pod", uid, "err", lost)
		}
		err := r.forget(ep)
		if kept {
			return errors.Join(err, removeNamespace(ep.path))
		}
		return errors.Join(err, r.clear(uid, ep.path), ep.close())
	})
	return wrap(err, "removing the network of pod %s", uid)
}

// forget unregisters an endpoint, and updates the routes to it. The caller holds op.
func (r *Router) forget(ep *endpoint) (err error) {
	r.mu.Lock()
	delete(r.pods, ep.uid)
	for _, addr := range ep.addrs {
		left := r.localState(addr).left()
		if ep.attached {
			left = r.desired.remember(addr, left)
		}
		delete(r.at, addr)
		r.leave(addr, left)
		err = errors.Join(err, r.setPodLocked(addr, nil))
	}
	r.mu.Unlock()
	if ep.attached {
		err = errors.Join(err, r.setRules(), r.setProxies(map[netip.Addr]bool{ep.addrs[0]: true}))
	}
	return err
}
