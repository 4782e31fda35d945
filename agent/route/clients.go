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
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"
)

// clientsTable is this package's nftables table on the host.
const clientsTable = "drover-clients"

// clients is the packet filter configuration for hosts outside the mesh.
type clients struct {
	known bool // the table is installed and matches the fields below
	cidr6 netip.Prefix
	ports []published
	kube  clusters
	again time.Time // when to retry the host ports, if installing them failed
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
	next := clients{known: true, cidr6: x.cidr6, ports: x.ports, kube: clusters{all: x.clusters.all, own: x.clusters.own}}
	same := now.known && now.cidr6 == next.cidr6 && slices.Equal(now.ports, next.ports) && reflect.DeepEqual(now.kube, next.kube)
	if same && (now.again.IsZero() || time.Now().Before(now.again)) {
		if there, err := r.hasClients(); there || err != nil {
			return err
		}
	}
	r.clients = clients{}
	err := r.addClients(x, x.ports)
	if err != nil && len(x.ports) == 0 {
		return err
	}
	if err != nil { // nft_socket or nft_fib may be missing; the node can still be a gateway
		next.again = time.Now().Add(portsRetry)
		if other := r.addClients(x, nil); other != nil {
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

func (r *Router) hasClients() (bool, error) {
	conn, err := nftables.New(nftables.WithNetNSFd(int(r.ns)))
	if err != nil {
		return false, err
	}
	tables, err := conn.ListTablesOfFamily(nftables.TableFamilyINet)
	return slices.ContainsFunc(tables, func(t *nftables.Table) bool { return t.Name == clientsTable }), err
}

// filter is one atomic change to an nftables table.
type filter struct {
	conn  *nftables.Conn
	table *nftables.Table
}

func (f filter) chain(name string, kind nftables.ChainType, hook *nftables.ChainHook, priority *nftables.ChainPriority, sooner int) *nftables.Chain {
	return f.conn.AddChain(&nftables.Chain{
		Name: name, Table: f.table, Type: kind, Hooknum: hook, Priority: nftables.ChainPriorityRef(*priority - nftables.ChainPriority(sooner)),
	})
}

func (f filter) rule(c *nftables.Chain, parts ...[]expr.Any) {
	f.conn.AddRule(&nftables.Rule{Table: f.table, Chain: c, Exprs: slices.Concat(parts...)})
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
// lets only replies to clients leave the overlay for other networks. "strays" drops replies that are too late to be translated:
// they would be delivered to this node, which would reset the connection.
//
// If no client is translated, the only rule is one in "answers" that drops everything leaving the overlay, so connection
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
	conn, err := nftables.New(nftables.WithNetNSFd(int(r.ns)))
	if err != nil {
		return fmt.Errorf("translating clients: %w", err)
	}
	f := filter{conn, &nftables.Table{Name: clientsTable, Family: nftables.TableFamilyINet}}
	conn.AddTable(f.table)
	conn.DelTable(f.table) // discard the previous rules
	conn.AddTable(f.table)
	answers := f.chain("answers", nftables.ChainTypeFilter, nftables.ChainHookForward, nftables.ChainPriorityFilter, 0)
	leaves := func(pods netip.Prefix) []expr.Any {
		ip := headerOf(pods)
		return slices.Concat(ip.family(), overlay(expr.CmpOpEq), ip.destination(expr.CmpOpNeq, pods))
	}
	if !r.cfg.Ethernet && r.cfg.Tunnelled == 0 { // tunnels have a filter of their own
		v4 := headerOf(r.cfg.PodCIDR)
		forged := f.chain("forged", nftables.ChainTypeFilter, nftables.ChainHookInput, nftables.ChainPriorityFilter, 0)
		f.rule(forged, from(vethPrefix), to(unix.IPPROTO_UDP, expr.CmpOpEq, uint16(r.cfg.Port)), drop())
		f.rule(forged, overlay(expr.CmpOpEq), to(unix.IPPROTO_UDP, expr.CmpOpEq, uint16(r.cfg.Port)), drop())
		f.rule(answers, from(vethPrefix), slices.Concat(v4.family(), v4.destination(expr.CmpOpNeq, r.cfg.PodCIDR)), to(unix.IPPROTO_UDP, expr.CmpOpEq, uint16(r.cfg.Port)), drop())
	}
	if err := f.admitClusters(answers, x.clusters); err != nil {
		return err
	}
	if !r.cfg.Gateway && len(ports) == 0 {
		for _, pods := range r.networks(x) {
			f.rule(answers, leaves(pods), drop())
		}
		return wrap(conn.Flush(), "keeping what comes for pods from leaving for elsewhere (nf_tables)")
	}
	clients := f.chain("clients", nftables.ChainTypeNAT, nftables.ChainHookPostrouting, nftables.ChainPriorityNATSource, 1)
	again := f.chain("again", nftables.ChainTypeFilter, nftables.ChainHookPrerouting, nftables.ChainPriorityRaw, 0)
	strays := f.chain("strays", nftables.ChainTypeFilter, nftables.ChainHookInput, nftables.ChainPriorityFilter, 0)
	for _, pods := range r.networks(x) {
		ip, node := headerOf(pods), nodeIn(pods.Addr(), r.cfg.Underlay)
		itself := netip.PrefixFrom(node, node.BitLen())
		if r.cfg.Gateway {
			comes := slices.Concat(ip.outside(pods), ip.destination(expr.CmpOpEq, pods))
			f.rule(clients, comes, opens(), ip.translate(node))
			f.rule(clients, comes, asks(), ip.translate(node))
		}
		f.rule(again, ip.family(), overlay(expr.CmpOpEq), ip.source(expr.CmpOpEq, itself), ip.destination(expr.CmpOpEq, pods), []expr.Any{&expr.Notrack{}})
		f.rule(answers, leaves(pods), translatedAs(sourceTranslated, expr.CmpOpEq), drop())
		f.rule(strays, ip.family(), ip.source(expr.CmpOpEq, pods), untracked(), drop())
	}
	if len(ports) > 0 {
		r.addHostPorts(f, clients, r.networks(x), ports)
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
	return wrap(removeTable(r.ns, clientsTable), "translating clients no more")
}

// removeTable removes an nftables table. It does nothing if the table is missing or the kernel lacks nf_tables.
func removeTable(ns netns.NsHandle, name string) error {
	return deleteTable(ns, &nftables.Table{Name: name, Family: nftables.TableFamilyINet})
}

func deleteTable(ns netns.NsHandle, table *nftables.Table) error {
	conn, err := nftables.New(nftables.WithNetNSFd(int(ns)))
	if err != nil {
		return err
	}
	conn.DelTable(table)
	if err := conn.Flush(); err != nil && !errors.Is(err, unix.ENOENT) && !errors.Is(err, unix.EOPNOTSUPP) && !errors.Is(err, unix.EPROTONOSUPPORT) && !errors.Is(err, unix.EINVAL) {
		return err
	}
	return nil
}
