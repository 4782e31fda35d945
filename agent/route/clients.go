package route

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"reflect"
	"slices"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/sys/nft"
)

// clientsTable is this package's nftables table on the host.
const clientsTable = "drover-clients"

// clients is the packet filter configuration for hosts outside the mesh.
type clients struct {
	known    bool // the table is installed and matches the fields below
	cidr6    netip.Prefix
	ports    []published
	kube     clusters
	tracking tracking
	again    time.Time // when to retry the host ports, if installing them failed
}

// portsRetry is the retry interval on a host that cannot forward host ports, so that a kernel module load is not attempted
// every ten seconds.
const portsRetry = time.Minute

// reconcileClients installs source NAT to this node's address for packets from outside the mesh. It applies to packets that
// arrive at a host port and, with Config.Gateway, to new connections to a pod. The pod's replies then return to this node,
// wherever the pod runs, and are translated back. Errors are only logged, because pods can run without these rules.
func (r *Router) reconcileClients(x index) {
	trouble := ""
	if err := r.setClients(x); err != nil {
		trouble = err.Error()
	}
	if trouble != r.trouble && trouble != "" {
		r.cfg.Log.Error("the packet filter for pods isn't whole: clients outside the mesh may not reach all of them by this node", "err", trouble)
	}
	r.trouble = trouble
}

// setClients checks on every call that the table exists, because reloading a host's firewall often flushes the whole ruleset.
func (r *Router) setClients(x index) error {
	now := r.clients
	next := clients{known: true, cidr6: x.cidr6, ports: x.ports, tracking: x.tracking}
	next.kube = clusters{all: x.clusters.all, own: x.clusters.own, sharing: sharing{self: x.clusters.sharing.self}}
	same := now.known && now.cidr6 == next.cidr6 && slices.Equal(now.ports, next.ports) && reflect.DeepEqual(now.kube, next.kube) &&
		reflect.DeepEqual(now.tracking, next.tracking)
	if same && (now.again.IsZero() || time.Now().Before(now.again)) {
		if there, err := nft.Exists(int(r.ns), clientsTable); there || err != nil {
			return err
		}
	}
	r.clients = clients{}
	err := r.addClients(x, x.ports)
	if err != nil && len(x.ports) == 0 && !x.tracking.on {
		return err
	}
	if err != nil { // nft_socket or nft_fib may be missing; the node can still be a gateway
		next.again = time.Now().Add(portsRetry)
		other := r.addClients(x, nil)
		if other != nil && x.tracking.on { // without NAT, the overlay still needs its filter
			x.tracking = tracking{}
			other = r.addClients(x, nil)
		}
		if other != nil {
			return errors.Join(err, other)
		}
	}
	r.clients = next
	return errors.Join(err, r.forgetFlows(now.ports, next.ports))
}

// Flushed signals on flushed whenever an nftables table is deleted on the host, until ctx ends. The caller should then call Set
// at once: without this package's table, the node resets client connections.
func (r *Router) Flushed(ctx context.Context, flushed chan<- struct{}) error {
	conn, err := nftables.New(nftables.WithNetNSFd(int(r.ns)))
	if err != nil {
		return fmt.Errorf("watching the packet filter: %w", err)
	}
	m := nftables.NewMonitor() // a monitor of deletions only never sees a transaction complete
	changes, err := conn.AddGenerationalMonitor(m)
	if err != nil {
		return fmt.Errorf("watching the packet filter: %w", err)
	}
	stop := context.AfterFunc(ctx, func() { _ = m.Close() }) // no caller is left to take an error
	defer stop()
	notify := func() {
		select {
		case flushed <- struct{}{}:
		default: // a signal is already pending
		}
	}
	for c := range changes {
		if slices.ContainsFunc(c.Changes, func(e *nftables.MonitorEvent) bool { return e.Type == nftables.MonitorEventTypeDelTable }) {
			notify()
		}
	}
	if ctx.Err() != nil {
		return nil
	}
	notify() // the kernel may have dropped events
	return errors.New("watching the packet filter: the kernel tells nothing any more")
}

// addClients creates the table. It has the rules below for each pod network, and those of [Router.addHostPorts]. NODE is this
// node's address in that network, and FLAGS stands for tcp flags & (fin|syn|rst|ack).
//
//	chain clients { type nat hook postrouting priority srcnat - 1
//	  iifname != "drover-vx" ip saddr != PODS ip daddr PODS FLAGS == syn snat to NODE
//	  iifname != "drover-vx" ip saddr != PODS ip daddr PODS udp dport < 32768 snat to NODE
//	}
//	chain again { type filter hook prerouting priority raw
//	  iifname "drover-vx" ip saddr NODE ip daddr PODS notrack
//	}
//	chain answers { type filter hook forward priority filter
//	  iifname "drover-vx" ip daddr != PODS ct status ! snat drop
//	}
//	chain strays { type filter hook input priority filter
//	  ip saddr PODS tcp ct state invalid drop
//	}
//
// Only a gateway has these rules in "clients". The chain runs before the host's own masquerade rule, which would end
// connections when their outgoing device changes. Replies to pods' own requests do not match: they have other TCP flags, or go
// to an ephemeral port.
//
// "again" skips tracking for packets that this node sent to a pod and that return because the pod is moving here. "answers"
// lets only translated connections leave the overlay for other networks. "strays" drops replies that are too late to be translated:
// they would be delivered to this node, which would reset the connection.
//
// If nothing is translated, the only rule is one in "answers" that drops everything leaving the overlay, so connection
// tracking stays off.
//
// With VXLAN and no tunnels, the table also has the rules below, where PORT is the overlay's port. Without them, a packet that
// a pod sends to that port would pass as a node's packet, either here or on a node that it reaches with this node's address.
//
//	chain forged { type filter hook input priority filter
//	  iifname { "drv*", "drover-vx" } udp dport PORT drop
//	}
//	chain answers {
//	  iifname "drv*" ip daddr != PODS udp dport PORT drop
//	}
func (r *Router) addClients(x index, ports []published) error {
	change, err := nft.Replace(int(r.ns), clientsTable)
	if err != nil {
		return fmt.Errorf("translating clients: %w", err)
	}
	f, conn := filter{change}, change.Conn
	answers := f.Chain("answers", nftables.ChainTypeFilter, nftables.ChainHookForward, nftables.ChainPriorityFilter, 0)
	leaves := func(pods netip.Prefix) []expr.Any {
		ip := nft.HeaderOf(pods.Addr())
		return slices.Concat(ip.Family(), overlay(expr.CmpOpEq), ip.Destination(expr.CmpOpNeq, pods))
	}
	if !r.cfg.Ethernet && r.cfg.Tunnelled == 0 { // tunnels have a filter of their own
		v4 := nft.HeaderOf(r.cfg.PodCIDR.Addr())
		forged := f.Chain("forged", nftables.ChainTypeFilter, nftables.ChainHookInput, nftables.ChainPriorityFilter, 0)
		f.Rule(forged, nft.InputPrefix(vethPrefix), nft.DestinationPort(unix.IPPROTO_UDP, expr.CmpOpEq, uint16(r.cfg.Port)), nft.Drop())
		f.Rule(forged, overlay(expr.CmpOpEq), nft.DestinationPort(unix.IPPROTO_UDP, expr.CmpOpEq, uint16(r.cfg.Port)), nft.Drop())
		f.Rule(answers, nft.InputPrefix(vethPrefix), slices.Concat(v4.Family(), v4.Destination(expr.CmpOpNeq, r.cfg.PodCIDR)), nft.DestinationPort(unix.IPPROTO_UDP, expr.CmpOpEq, uint16(r.cfg.Port)), nft.Drop())
	}
	if err := errors.Join(f.admitClusters(answers, x.clusters), f.addMasquerade(answers, r.cfg.PodCIDR, x.tracking.direct)); err != nil {
		return err
	}
	if !r.cfg.Gateway && len(ports) == 0 && !x.tracking.on {
		for _, pods := range r.networks(x) {
			f.Rule(answers, leaves(pods), nft.Drop())
		}
		return wrap(conn.Flush(), "keeping what comes for pods from leaving for elsewhere (nf_tables)")
	}
	clients := f.Chain("clients", nftables.ChainTypeNAT, nftables.ChainHookPostrouting, nftables.ChainPriorityNATSource, 1)
	f.keepClients(answers, r.networks(x))
	again := f.Chain("again", nftables.ChainTypeFilter, nftables.ChainHookPrerouting, nftables.ChainPriorityRaw, 0)
	strays := f.Chain("strays", nftables.ChainTypeFilter, nftables.ChainHookInput, nftables.ChainPriorityFilter, 0)
	for _, pods := range r.networks(x) {
		ip, node := nft.HeaderOf(pods.Addr()), nodeIn(pods.Addr(), r.cfg.Underlay)
		itself := netip.PrefixFrom(node, node.BitLen())
		if r.cfg.Gateway {
			comes := slices.Concat(fromOutside(pods), ip.Destination(expr.CmpOpEq, pods))
			f.Rule(clients, comes, nft.OpensTCP(), ip.SNAT(node))
			f.Rule(clients, comes, asks(), ip.SNAT(node))
		}
		f.Rule(again, ip.Family(), overlay(expr.CmpOpEq), ip.Source(expr.CmpOpEq, itself), ip.Destination(expr.CmpOpEq, pods), []expr.Any{&expr.Notrack{}})
		f.Rule(answers, leaves(pods), nft.Status(nft.StatusSNAT, expr.CmpOpEq), nft.Drop())
		f.Rule(strays, ip.Family(), ip.Source(expr.CmpOpEq, pods), nft.InvalidTCP(), nft.Drop())
	}
	if ip := nft.HeaderOf(r.cfg.PodCIDR.Addr()); x.tracking.on { // after all other source NAT
		unchanged := f.Chain("unchanged", nftables.ChainTypeNAT, nftables.ChainHookPostrouting, nftables.ChainPriorityNATSource, -20)
		f.keepPorts(unchanged, ip, ip.Family(), ip.Destination(expr.CmpOpEq, r.cfg.PodCIDR))
		f.remapOnce(ip.Family(), ip.Source(expr.CmpOpEq, r.cfg.PodCIDR))
	}
	if len(ports) > 0 {
		r.addHostPorts(f, clients, x, ports)
	}
	if err := conn.Flush(); err != nil {
		return fmt.Errorf("translating clients (nf_tables with NAT, and for host ports nft_socket and nft_fib): %w", err)
	}
	return nil
}

// networks returns the pod networks.
func (r *Router) networks(x index) []netip.Prefix {
	if x.cidr6.IsValid() {
		return []netip.Prefix{r.cfg.PodCIDR, x.cidr6}
	}
	return []netip.Prefix{r.cfg.PodCIDR}
}

// removeClients removes the table, and with it the NAT for clients.
func (r *Router) removeClients() error {
	return wrap(nft.Remove(int(r.ns), clientsTable), "translating clients no more")
}
