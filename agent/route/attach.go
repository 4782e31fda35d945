package route

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"

	"github.com/google/nftables"
	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/sys/nft"
)

// AttachPod is [Router.PreparePod] for the network namespace at sandbox, which a CNI plugin has set up. It parks the plugin's
// eth0 and puts this package's device in its place, without breaking connections. The pod need not be known to Set yet. addrs is
// one IPv4 address, which need not be the one that the plugin gave.
//
// After RemovePod the plugin's device is eth0 again, so that the plugin can delete it, but it stays down.
func (r *Router) AttachPod(ctx context.Context, uid string, addrs []netip.Addr, sandbox string, hold bool) (string, error) {
	if len(addrs) != 1 || !addrs[0].Is4() {
		return "", fmt.Errorf("pod %s: addresses %v: need one IPv4 address", uid, addrs)
	}
	if err := checkPod(uid, addrs[0], netip.PrefixFrom(addrs[0], 0), netip.Prefix{}); err != nil {
		return "", err
	}
	ns, err := openNamespace(sandbox)
	if err != nil {
		return "", fmt.Errorf("attaching pod %s: %w", uid, err)
	}
	defer ns.Close()
	r.making.Lock()
	defer r.making.Unlock()
	if err := r.ready(ctx); err != nil {
		return "", err
	}
	r.mu.Lock()
	ep, mtu := r.pods[uid], r.mtu
	taken, diverted := r.at[addrs[0]] != ep, ep != nil && ep.diverted.IsValid()
	r.mu.Unlock()
	switch {
	case mtu == 0:
		return "", errors.New("attaching a pod: the overlay is not up: call Set first")
	case ns.Equal(r.ns):
		return "", fmt.Errorf("pod %s uses the host's network, so it has no address of its own", uid)
	case taken:
		return "", fmt.Errorf("pod %s: its uid, or its address %v, is in use here by another pod", uid, addrs[0])
	case diverted || ep != nil && !ep.ns.Equal(ns):
		return "", fmt.Errorf("an earlier copy of pod %s is still here: remove it first", uid)
	case ep == nil:
		ep, err = r.addAttached(uid, addrs, ns, mtu, hold)
	case hold:
		err = r.Hold(uid)
	}
	if err == nil {
		err = ep.use(func() error { return r.takeOver(ep) })
	}
	if err != nil {
		return "", fmt.Errorf("attaching pod %s: %w", uid, err)
	}
	return ep.path, nil
}

// addAttached creates an endpoint in a sandbox, with a device that is not in use yet. The caller holds making.
func (r *Router) addAttached(uid string, addrs []netip.Addr, sandbox netns.NsHandle, mtu int, hold bool) (_ *endpoint, err error) {
	ep := &endpoint{uid: uid, addrs: addrs, path: filepath.Join(r.cfg.NamesDir, namePrefix+uid), state: state{held: hold, attached: true}}
	for _, remnant := range r.allRemnants() {
		if remnant.ns.Equal(sandbox) {
			err = errors.Join(err, remnant.use(func() error { return r.removeRemnant(remnant) }))
		}
	}
	if err := errors.Join(err, r.clear(uid, ep.path), shareDir(r.cfg.NamesDir)); err != nil {
		return nil, err
	}
	if err := bindNamespace(ep.path, func() error { return netns.Set(sandbox) }); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, r.clear(uid, ep.path))
		}
	}()
	if ep.ns, err = openNamespace(ep.path); err != nil {
		return nil, err
	}
	if ep.pod, err = netlink.NewHandleAt(ep.ns, unix.NETLINK_ROUTE, unix.NETLINK_INET_DIAG); err != nil {
		return nil, errors.Join(fmt.Errorf("opening netlink in its namespace: %w", err), ep.ns.Close())
	}
	if err := r.addSpare(ep, mtu); err != nil {
		return nil, errors.Join(err, ep.close())
	}
	if hold {
		r.startCounting(ep)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	ep.waiting = true
	r.add(ep)
	return ep, nil
}

// addSpare adds the endpoint's veth pair beside the plugin's device.
func (r *Router) addSpare(ep *endpoint, mtu int) error {
	plugin, err := ep.pod.LinkByName("eth0")
	if err != nil {
		return fmt.Errorf("reading the device eth0 that the CNI plugin should have made: %w", err)
	}
	six, err := ep.pod.AddrList(plugin, netlink.FAMILY_V6)
	if err == nil && slices.ContainsFunc(six, func(a netlink.Addr) bool { return a.IP.IsGlobalUnicast() }) {
		err = errors.New("it has an IPv6 address, but only pods with IPv4 alone can move")
	}
	if err != nil {
		return err
	}
	if err := r.removeOwnTables(ep); err != nil {
		return err
	}
	ep.device, err = r.addVeth(record{ep.uid, ep.addrs, ep.state}, ep.ns, spareName, min(mtu, plugin.Attrs().MTU))
	return err
}

// removeOwnTables removes what this package may have added to the packet filter of a sandbox.
func (r *Router) removeOwnTables(ep *endpoint) error {
	return r.removePodTables(ep, append(remnantTables(), detourTable(), &nftables.Table{Name: deferTable, Family: nftables.TableFamilyINet})...)
}

// takeOver moves the pod's traffic to its endpoint. Both devices work until the plugin's is parked, so no packet is refused.
// Every step is idempotent. The caller holds op.
func (r *Router) takeOver(ep *endpoint) error {
	addr := ep.addrs[0]
	own, err := ep.eth0()
	if err != nil {
		return err
	}
	if err := errors.Join(r.finish(ep), r.setRules()); err != nil {
		return err
	}
	if own.Attrs().Name != spareName {
		return r.setPods(ep)
	}
	plugin, err := pluginDevice(ep.pod)
	if err != nil {
		return err
	}
	if err := ep.saveRoutes(plugin); err != nil {
		return err
	}
	if !ep.held { // a held pod has no connections yet
		if err := errors.Join(r.unmasquerade(addr), r.keepGateway(plugin)); err != nil {
			return err
		}
	}
	r.mu.Lock()
	ep.waiting = false
	r.mu.Unlock()
	if err := errors.Join(r.setPods(ep), r.setProxies(map[netip.Addr]bool{addr: true}), ep.open(own.Attrs().Index)); err != nil {
		return err
	}
	if err := errors.Join(ep.pod.LinkSetDown(plugin), ep.pod.LinkSetName(plugin, parkedName)); err != nil {
		return fmt.Errorf("parking the CNI plugin's device: %w", err)
	}
	return ep.renameOwn("eth0")
}

// pluginDevice returns the CNI plugin's device, whether or not it is parked.
func pluginDevice(h *netlink.Handle) (netlink.Link, error) {
	link, err := h.LinkByName(parkedName)
	if errors.As(err, &netlink.LinkNotFoundError{}) {
		link, err = h.LinkByName("eth0")
	}
	return link, wrap(err, "reading the CNI plugin's device")
}

// pluginInUse reports whether the plugin's device is up, as it is if an agent was killed in AttachPod or DetachPod.
func (ep *endpoint) pluginInUse() bool {
	link, err := ep.pod.LinkByName("eth0")
	return err == nil && link.Attrs().RawFlags&unix.IFF_UP != 0 && !ep.isOwn(link)
}

func (ep *endpoint) isOwn(link netlink.Link) bool {
	return bytes.Equal(link.Attrs().HardwareAddr, podMAC(ep.addrs[0]))
}

// renameOwn renames the endpoint's device in the sandbox.
func (ep *endpoint) renameOwn(name string) error {
	own, err := ep.eth0()
	if err != nil || own.Attrs().Name == name {
		return err
	}
	if err = ep.pod.LinkSetName(own, name); errors.Is(err, unix.EBUSY) { // before Linux 6.2 the device must be down
		err = errors.Join(ep.pod.LinkSetDown(own), ep.pod.LinkSetName(own, name), ep.finishInside())
	}
	return wrap(err, "naming its device %s", name)
}

// saveRoutes copies the routes of the plugin's device to savedRoutes, because the kernel deletes them when it goes down.
func (ep *endpoint) saveRoutes(plugin netlink.Link) error {
	const lo = 1
	all, err := ep.pod.RouteList(plugin, netlink.FAMILY_V4)
	errs := []error{err}
	for _, rt := range all {
		rt.Table, rt.LinkIndex, rt.Flags = savedRoutes, lo, 0
		if rt.Gw != nil {
			rt.Flags = int(netlink.FLAG_ONLINK)
		}
		errs = append(errs, ep.pod.RouteReplace(&rt))
	}
	return wrap(errors.Join(errs...), "saving the CNI plugin's routes")
}

// restoreRoutes gives the plugin's device the saved routes, and returns those.
func (ep *endpoint) restoreRoutes(plugin netlink.Link) ([]netlink.Route, error) {
	saved, err := ep.pod.RouteListFiltered(netlink.FAMILY_V4, &netlink.Route{Table: savedRoutes}, netlink.RT_FILTER_TABLE)
	errs := []error{err}
	slices.SortStableFunc(saved, func(a, b netlink.Route) int { return len(a.Gw) - len(b.Gw) }) // first those that lead to gateways
	for _, rt := range saved {
		rt.Table, rt.LinkIndex, rt.Flags = unix.RT_TABLE_MAIN, plugin.Attrs().Index, 0
		err := ep.pod.RouteReplace(&rt)
		if errors.Is(err, unix.ENETUNREACH) {
			rt.Flags = int(netlink.FLAG_ONLINK)
			err = ep.pod.RouteReplace(&rt)
		}
		errs = append(errs, err)
	}
	return saved, wrap(errors.Join(errs...), "restoring the CNI plugin's routes")
}

// unpark gives the plugin's device its name back, by which the plugin finds it. It does nothing if there is no parked device.
func unpark(h *netlink.Handle) error {
	link, err := h.LinkByName(parkedName)
	if errors.As(err, &netlink.LinkNotFoundError{}) {
		return nil
	} else if err == nil {
		err = h.LinkSetName(link, "eth0")
	}
	return wrap(err, "giving the CNI plugin's device its name back")
}

// unparkAt calls unpark in the namespace that is bound to path, if there is one.
func unparkAt(path string) error {
	ns, err := openNamespace(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	defer ns.Close()
	h, err := netlink.NewHandleAt(ns, unix.NETLINK_ROUTE)
	if err != nil {
		return fmt.Errorf("opening netlink in %s: %w", path, err)
	}
	defer h.Close()
	return unpark(h)
}

// stepAside lets a remnant outlive its sandbox, whose plugin deletes the device eth0. The caller holds op.
func (r *Router) stepAside(ep *endpoint) error {
	err := r.podFilter(ep, func(conn *nftables.Conn) error {
		// Since Linux 6.16 a chain follows the name of a device. Before, it follows the device, and the name must exist.
		if err := ep.renameOwn(spareName); err != nil {
			return err
		}
		ep.acceptDetours(filter{nft.Change{Conn: conn, Table: remnantTables()[1]}}, spareName)
		return conn.Flush()
	})
	if err == nil && ep.gate == 0 {
		err = ep.eachBypass(ep.pod.RouteReplace)
	}
	return errors.Join(err, unpark(ep.pod))
}

// errMoved means that a pod can't return to its CNI plugin's device.
var errMoved = errors.New("it has moved, so its address is not the one that the CNI plugin gave it")

// DetachPod undoes AttachPod for a pod that has never moved, without breaking connections. Detaching an unknown pod is not an error.
func (r *Router) DetachPod(ctx context.Context, uid string) error {
	r.making.Lock()
	defer r.making.Unlock()
	if err := r.ready(ctx); err != nil {
		return err
	}
	ep, err := r.endpoint(uid)
	if err != nil {
		return r.clearUnknown(uid)
	}
	return wrap(ep.use(func() error {
		saved, err := r.giveBack(ep)
		if err != nil && !r.vanished(ep) {
			return err
		}
		r.mu.Lock()
		ep.diverted = netip.Addr{} // leave no forwarding route behind
		r.mu.Unlock()
		errs := []error{r.forget(ep), r.clear(uid, ep.path), r.removeOwnTables(ep)}
		for _, rt := range saved {
			errs = append(errs, ep.pod.RouteDel(&rt))
		}
		return errors.Join(append(errs, ep.close())...)
	}), "detaching pod %s", uid)
}

// giveBack makes the plugin's device work again, beside the endpoint's. It returns the saved routes. The caller holds op.
func (r *Router) giveBack(ep *endpoint) ([]netlink.Route, error) {
	plugin, err := pluginDevice(ep.pod)
	if err != nil {
		return nil, err
	}
	has, err := ep.pod.AddrList(plugin, netlink.FAMILY_V4)
	if err != nil {
		return nil, err
	}
	if ep.isOwn(plugin) || !slices.ContainsFunc(has, func(a netlink.Addr) bool { return addrOf(a.IP) == ep.addrs[0] }) {
		return nil, errMoved
	}
	if err := errors.Join(ep.renameOwn(spareName), unpark(ep.pod), ep.pod.LinkSetUp(plugin)); err != nil {
		return nil, err
	}
	saved, err := ep.restoreRoutes(plugin)
	return saved, errors.Join(err, running(ep.pod, plugin.Attrs().Index))
}

// vanished reports whether the device of an attached pod is gone: the plugin deletes eth0 when the sandbox ends.
func (r *Router) vanished(ep *endpoint) bool {
	_, err := r.host.LinkByIndex(ep.device)
	return errors.As(err, &netlink.LinkNotFoundError{})
}

// attachedPods returns the endpoints that AttachPod has made.
func (r *Router) attachedPods() []*endpoint {
	all := r.endpoints()
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.DeleteFunc(all, func(ep *endpoint) bool { return !ep.attached })
}

// removeVanished removes the endpoints whose sandbox has ended.
func (r *Router) removeVanished(ctx context.Context) (err error) {
	for _, ep := range r.attachedPods() {
		if r.vanished(ep) {
			err = errors.Join(err, r.remove(ctx, ep.uid, ep))
		}
	}
	return err
}
