package route

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// Set reconciles the host's overlay, rules and routes with d and with the local pods. It writes only what differs, so it is
// idempotent, and periodic calls repair outside changes. It may run at any time during a move, because it keeps the states set
// by PreparePod, Hold and Divert. It applies as much as it can and returns the joined errors. An inconsistent d changes
// nothing. If pods have IPv6 addresses, Set enables IPv6 forwarding, or ignores those addresses if CheckIPv6 fails.
func (r *Router) Set(ctx context.Context, d Desired) error {
	r.setting.Lock()
	defer r.setting.Unlock()
	if r.closed {
		return errors.New("setting routes: the router is closed")
	}
	if d.PodCIDR6.IsValid() && r.CheckIPv6() != nil {
		d = d.withoutIPv6()
	}
	next, err := d.index(r.cfg)
	if err != nil {
		return fmt.Errorf("desired routes: %w", err)
	}
	r.mu.Lock()
	r.desired = next
	peers := r.reached()
	r.mu.Unlock()

	if err := r.forwarding(ctx); err != nil {
		return err
	}
	r.reconcileClients(next)
	errs := []error{r.setRules(), r.removeVanished(ctx)}
	stale, err := r.setTunnels(next, peers)
	if err = errors.Join(err, errs[0]); err != nil && r.cfg.Tunnelled > 0 {
		return err // never send unencrypted
	}
	overlay, err := r.setOverlay(peers, next.maxMTU)
	if err != nil {
		return err
	}
	have, err := r.kernelRoutes()
	if err != nil {
		return err
	}
	errs = append(errs, r.setClusterFilter(next.clusters, overlay), r.setFixed(have, overlay, next))
	r.reconcileAnchors(next, overlay)
	r.prepareArrivals(next, have)
	concerned := r.concerned(have)
	for addr := range concerned {
		if ctx.Err() != nil {
			return errors.Join(append(errs, ctx.Err())...)
		}
		errs = append(errs, r.setPod(addr, have))
	}
	errs = append(errs, r.setProxies(concerned))
	for _, ep := range r.endpoints() {
		err := ep.use(func() error { return r.repair(ep) })
		if !errors.Is(err, ErrNoPod) { // removed meanwhile
			errs = append(errs, err)
		}
	}
	for _, rt := range stale {
		errs = append(errs, r.drop(&rt))
	}
	return errors.Join(errs...)
}

// reached returns the peers, plus any former peer that a local pod is still diverted to.
func (r *Router) reached() map[string]netip.Addr {
	all := map[string]netip.Addr{}
	known := map[netip.Addr]bool{}
	for node, underlay := range r.desired.peers {
		all[node], known[underlay] = underlay, true
	}
	for uid, ep := range r.pods {
		if ep.diverted.IsValid() && !known[ep.diverted] {
			all["pod "+uid] = ep.diverted
		}
	}
	return all
}

// concerned returns the pod addresses that have or should have routes.
func (r *Router) concerned(have routes) map[netip.Addr]bool {
	all := map[netip.Addr]bool{}
	for key := range have {
		if key.pod() {
			all[key.dst.Addr()] = true
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for addr := range r.desired.owners {
		all[addr] = true
	}
	for _, ep := range r.pods {
		for _, addr := range ep.addrs {
			all[addr] = true
		}
	}
	return all
}

// routeKey holds the fields by which the kernel identifies a route.
type routeKey struct {
	table, metric, tos int
	dst                netip.Prefix
}

// pod reports whether the key has the form that setPod uses for pod routes.
func (k routeKey) pod() bool {
	return k.table != TablePeers && k.table != tableClusters && k.table != tableMovable && k.metric == 0 && k.tos == 0 && k.dst.IsSingleIP()
}

type routes map[routeKey]netlink.Route

func keyOf(rt *netlink.Route) routeKey {
	bits, _ := rt.Dst.Mask.Size()
	return routeKey{table: rt.Table, metric: rt.Priority, tos: rt.Tos, dst: netip.PrefixFrom(addrOf(rt.Dst.IP), bits)}
}

// kernelRoutes reads our tables, except TableTunnels.
func (r *Router) kernelRoutes() (routes, error) {
	return r.routesOf(TableHere, TableMesh, TablePeers, tableClusters, tableMovable)
}

func (r *Router) routesOf(tables ...int) (routes, error) {
	ours := routes{}
	for _, family := range []int{netlink.FAMILY_V4, netlink.FAMILY_V6} {
		all, err := r.host.RouteListFiltered(family, &netlink.Route{Table: unix.RT_TABLE_UNSPEC}, netlink.RT_FILTER_TABLE)
		if err != nil {
			return nil, fmt.Errorf("listing routes: %w", err)
		}
		for _, rt := range all {
			if !slices.Contains(tables, rt.Table) {
				continue
			}
			if family == netlink.FAMILY_V6 {
				asWritten(&rt)
			}
			ours[keyOf(&rt)] = rt
		}
	}
	return ours, nil
}

// asWritten removes what the kernel adds to an IPv6 route: a metric (IP6_RT_PRIO_USER), and lo as the device of an unreachable
// route.
func asWritten(rt *netlink.Route) {
	if rt.Priority == 1024 {
		rt.Priority = 0
	}
	if rt.Type != unix.RTN_UNICAST {
		rt.LinkIndex = 0
	}
}

// route returns the route to dst through h. Packets that this host sends use its address in that network as their source.
func (r *Router) route(table int, dst netip.Addr, h hop) *netlink.Route {
	rt := &netlink.Route{Table: table, Dst: netOf(dst), LinkIndex: h.device, Protocol: Protocol, Type: unix.RTN_UNICAST}
	if h.via.IsValid() {
		rt.Gw, rt.Flags = ipOf(nextHop(dst, h.via)), int(netlink.FLAG_ONLINK)
	} else if dst.Is4() { // IPv6 routes have no scope
		rt.Scope = netlink.SCOPE_LINK
	}
	if table != TableHere {
		rt.Src = ipOf(nodeIn(dst, r.cfg.Underlay))
	}
	return rt
}

// routeVia is route for a network.
func (r *Router) routeVia(table int, dst netip.Prefix, h hop) *netlink.Route {
	rt := r.route(table, dst.Addr(), h)
	rt.Dst = prefixOf(dst)
	return rt
}

func unreachable(table int, dst netip.Prefix) *netlink.Route {
	return &netlink.Route{Table: table, Dst: prefixOf(dst), Protocol: Protocol, Type: unix.RTN_UNREACHABLE}
}

func sameRoute(a, b *netlink.Route) bool {
	return a.Type == b.Type && a.LinkIndex == b.LinkIndex && a.Gw.Equal(b.Gw) && a.Src.Equal(b.Src) && a.Scope == b.Scope &&
		a.Protocol == b.Protocol && len(a.MultiPath) == 0 && a.Encap == nil && a.MTU == 0
}

// put writes a route unless the kernel is known to have it.
func (r *Router) put(rt *netlink.Route, have routes) error {
	if old, ok := have[keyOf(rt)]; ok && sameRoute(&old, rt) {
		return nil
	}
	return wrap(r.host.RouteReplace(rt), "setting the route to %v in table %d", rt.Dst, rt.Table)
}

func (r *Router) drop(rt *netlink.Route) error {
	err := r.host.RouteDel(rt)
	if errors.Is(err, unix.ESRCH) {
		return nil
	}
	return wrap(err, "removing the route to %v from table %d", rt.Dst, rt.Table)
}

// setFixed reconciles the routes that do not belong to a pod, and removes foreign routes from our tables.
func (r *Router) setFixed(have routes, overlay int, x index) error {
	all, all6 := netip.PrefixFrom(netip.IPv4Unspecified(), 0), netip.PrefixFrom(netip.IPv6Unspecified(), 0)
	if r.clients.known { // the filter drops overlay egress. A route would also drop clients, whose return path is looked up as overlay input
		all, all6 = r.cfg.PodCIDR, x.cidr6
	}
	want := []*netlink.Route{unreachable(TableHere, all), unreachable(TableMesh, r.cfg.PodCIDR)}
	if x.cidr6.IsValid() {
		want = append(want, unreachable(TableHere, all6), unreachable(TableMesh, x.cidr6))
	}
	for _, underlay := range x.peers {
		want = append(want, r.route(TablePeers, underlay, hop{overlay, underlay}))
		if x.cidr6.IsValid() {
			node := r.route(TableMesh, nodeIn(x.cidr6.Addr(), underlay), hop{overlay, underlay})
			node.Priority = 1 // distinguishes it from a pod route
			want = append(want, node)
		}
	}
	for network, underlay := range x.clusters.via {
		want = append(want, r.routeVia(tableClusters, network, hop{overlay, underlay}))
	}
	want = append(want, r.sharingRoutes(x.clusters, overlay)...)
	for _, network := range x.services {
		rt := r.route(TableMesh, network.Addr(), hop{device: overlay})
		rt.Dst, rt.Priority = prefixOf(network), 1 // the priority distinguishes a /32 from a pod route
		want = append(want, rt)
	}
	keep := map[routeKey]bool{}
	var errs []error
	for _, rt := range want {
		keep[keyOf(rt)] = true
		errs = append(errs, r.put(rt, have))
	}
	for key, rt := range have {
		if !keep[key] && !key.pod() {
			errs = append(errs, r.drop(&rt))
		}
	}
	return errors.Join(errs...)
}

// setPod writes a pod's routes from the current state. have is a recent listing of the kernel's routes, or nil.
func (r *Router) setPod(addr netip.Addr, have routes) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.leave(addr, r.desired.remember(addr, r.localState(addr)))
	return r.setPodLocked(addr, have)
}

// setPods calls setPod for each address of a local pod.
func (r *Router) setPods(ep *endpoint) error {
	var errs []error
	for _, addr := range ep.addrs {
		errs = append(errs, r.setPod(addr, nil))
	}
	return errors.Join(errs...)
}

func (r *Router) setPodLocked(addr netip.Addr, have routes) error {
	here, mesh := r.desired.hops(addr, r.overlay, r.localState(addr))
	return errors.Join(r.lead(TableHere, addr, here, have), r.lead(TableMesh, addr, mesh, have))
}

// lead points the table's route to addr at h, or deletes the route if h is zero.
func (r *Router) lead(table int, addr netip.Addr, h hop, have routes) error {
	if h.device == nowhere {
		return r.put(unreachable(table, netip.PrefixFrom(addr, addr.BitLen())), have)
	}
	if h != (hop{}) {
		return r.put(r.route(table, addr, h), have)
	}
	rt := &netlink.Route{Table: table, Dst: netOf(addr)}
	if old, ok := have[keyOf(rt)]; ok {
		rt = &old
	} else if have != nil {
		return nil
	}
	return r.drop(rt)
}

// leave records or clears the forwarding address of a pod that has left. The caller holds mu.
func (r *Router) leave(addr netip.Addr, s localState) {
	if s.sentOn.IsValid() {
		r.sentOn[addr] = s.sentOn
	} else {
		delete(r.sentOn, addr)
	}
}

// localState returns the state on this host of the pod with that address. The caller holds mu.
func (r *Router) localState(addr netip.Addr) localState {
	ep := r.at[addr]
	if ep == nil || ep.waiting {
		return localState{sentOn: r.sentOn[addr]}
	}
	s := localState{device: ep.device, diverted: ep.diverted, attached: ep.attached}
	if ep.relay.IsValid() && ep.relay.Is4() == addr.Is4() {
		s.relay = ep.relay
	}
	return s
}

func (r *Router) removeRoutes() error {
	have, err := r.routesOf(TableHere, TableMesh, TablePeers, TableTunnels, tableClusters, tableMovable, tableNodes)
	errs := []error{err, r.removePluginRoutes(netip.Prefix{})}
	for _, rt := range have {
		errs = append(errs, r.drop(&rt))
	}
	return errors.Join(errs...)
}
