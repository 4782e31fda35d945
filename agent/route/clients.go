package route

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"
)

// clientsTable is what the kernel's packet filter has of this package.
const clientsTable = "drover-clients"

// clients is what the packet filter does for hosts outside the mesh.
type clients struct {
	known bool // the table is there, and what follows is so
	cidr6 netip.Prefix
	ports []published
	again time.Time // when the ports are tried again, as they could not be set
}

// portsAgain is how long this host is left as it is that can't pass on host ports: nobody loads a module for them every ten seconds.
const portsAgain = time.Minute

// seeToClients gives packets of hosts outside the mesh this node's address if they have come to a host port of a pod, or begin something
// with a pod and Config.Gateway says so. So the pod's answers come back here, wherever it is, and have the client's address again.
// Pods run without.
func (r *Router) seeToClients(x index) {
	trouble := ""
	if err := r.setClients(x); err != nil {
		trouble = err.Error()
	}
	if trouble != r.trouble && trouble != "" {
		r.cfg.Log.Error("the packet filter for pods isn't whole: clients outside the mesh may not reach all of them by this node", "err", trouble)
	}
	r.trouble = trouble
}

// setClients looks each time whether the table is there: who loads a host's own packet filter anew often flushes all others first.
func (r *Router) setClients(x index) error {
	now := r.clients
	next := clients{known: true, cidr6: x.cidr6, ports: x.ports}
	same := now.known && now.cidr6 == next.cidr6 && slices.Equal(now.ports, next.ports)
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
	if err != nil { // nft_socket or nft_fib may be missing: it is a gateway all the same
		next.again = time.Now().Add(portsAgain)
		if other := r.addClients(x, nil); other != nil {
			return errors.Join(err, other)
		}
	}
	r.clients = next
	return errors.Join(err, r.forgetFlows(now.ports, next.ports))
}

// Flushed tells flushed whenever somebody has removed a table of the host's packet filter, until ctx ends. Maybe it was this package's,
// without which this node ends the connections of clients: then a Set can't wait.
func (r *Router) Flushed(ctx context.Context, flushed chan<- struct{}) error {
	conn, err := nftables.New(nftables.WithNetNSFd(int(r.ns)))
	if err != nil {
		return fmt.Errorf("watching the packet filter: %w", err)
	}
	m := nftables.NewMonitor() // one for deletions alone never learns that a transaction is complete
	changes, err := conn.AddGenerationalMonitor(m)
	if err != nil {
		return fmt.Errorf("watching the packet filter: %w", err)
	}
	stop := context.AfterFunc(ctx, func() { _ = m.Close() }) // nobody is left to hear of an error
	defer stop()
	tell := func() {
		select {
		case flushed <- struct{}{}:
		default: // it knows
		}
	}
	for c := range changes {
		if slices.ContainsFunc(c.Changes, func(e *nftables.MonitorEvent) bool { return e.Type == nftables.MonitorEventTypeDelTable }) {
			tell()
		}
	}
	if ctx.Err() != nil {
		return nil
	}
	tell() // there may have been more changes than the kernel could tell of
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

// filter is a change of the table, all at once.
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

// addClients makes the table. For each network of pods it has this, where NODE is this node's address in it, and FLAGS stands for
// tcp flags & (fin|syn|rst|ack), and for host ports what [Router.addHostPorts] says:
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
// clients has these rules on a gateway alone. It comes before a host's own masquerade, by which connections end when their way out
// changes. What pods have asked for has other flags, or comes to a port that the kernel has chosen.
//
// What was sent on to a pod that comes here is seen again. Nothing but answers to clients leaves the overlay for elsewhere. And an
// answer so late that it isn't translated any more comes to this node, which would end the connection.
//
// Where no client gets this node's address answers alone has a rule, which drops all. So nothing has the kernel track connections.
//
// With VXLAN alone this is there too, where PORT is the overlay's: what a pod sends there would count as another node's packet, here or
// where it comes to by this node's address.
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
	conn.DelTable(f.table) // the former one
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

// networks are those of pods.
func (r *Router) networks(x index) []netip.Prefix {
	if x.cidr6.IsValid() {
		return []netip.Prefix{r.cfg.PodCIDR, x.cidr6}
	}
	return []netip.Prefix{r.cfg.PodCIDR}
}

// removeClients ends the translation.
func (r *Router) removeClients() error {
	return wrap(removeTable(r.ns, clientsTable), "translating clients no more")
}

// removeTable removes a table of the packet filter. Without it, or without nf_tables, it does nothing.
func removeTable(ns netns.NsHandle, name string) error {
	conn, err := nftables.New(nftables.WithNetNSFd(int(ns)))
	if err != nil {
		return err
	}
	conn.DelTable(&nftables.Table{Name: name, Family: nftables.TableFamilyINet})
	if err := conn.Flush(); err != nil && !errors.Is(err, unix.ENOENT) && !errors.Is(err, unix.EOPNOTSUPP) && !errors.Is(err, unix.EPROTONOSUPPORT) && !errors.Is(err, unix.EINVAL) {
		return err
	}
	return nil
}
