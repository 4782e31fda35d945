package route

import (
	"encoding/binary"
	"errors"
	"maps"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/sys/conntrack"
	"github.com/drover-mesh/drover/agent/internal/sys/nft"
)

// This file has a plain host's packet filter for "Tracked connections" in DESIGN.md.

// tracking says what a host does for the connections that pods open. It is zero on a Kubernetes node.
type tracking struct {
	on     bool
	direct []netip.Prefix // the destinations that are not masqueraded; nil if none is
}

func (d Desired) tracking(pods netip.Prefix, c clusters) tracking {
	switch {
	case len(c.own) > 0:
		return tracking{}
	case d.Masquerade:
		return tracking{true, outermost(slices.Concat(d.NoMasquerade, c.all, []netip.Prefix{pods}))}
	}
	return tracking{on: d.Tracking}
}

// addMasquerade adds these rules, where OUT stands for ip saddr PODS ip daddr != @direct oifname != "drover-vx":
//
//	chain egress { type nat hook postrouting priority srcnat + 10
//	  OUT iifname "drv*" tcp flags & (fin|syn|rst|ack) == syn masquerade
//	  OUT iifname "drv*" meta l4proto != tcp masquerade
//	  OUT iifname "drover-vx" masquerade
//	}
//	chain answers {
//	  OUT iifname "drover-vx" ct state new tcp flags & syn == 0 accept
//	  OUT iifname "drover-vx" ct state new meta l4proto udp accept
//	}
//
// A pod's TCP segment without an entry answers a client that came in by a route before a move, so it keeps its source. A packet from
// the overlay without an entry has its anchor here, and the entry has expired or was lost in a reboot. Dropping it would silence a
// UDP socket for as long as it sends.
func (f filter) addMasquerade(answers *nftables.Chain, pods netip.Prefix, direct []netip.Prefix) error {
	if direct == nil {
		return nil
	}
	set, err := f.networks("direct", direct)
	ip, masquerade := nft.HeaderOf(pods.Addr()), []expr.Any{&expr.Masq{}}
	out := slices.Concat(ip.Family(), ip.Source(expr.CmpOpEq, pods), nft.Output(expr.CmpOpNeq, Device),
		[]expr.Any{loadAddress(ipv4Destination), &expr.Lookup{SourceRegister: 1, SetName: set.Name, SetID: set.ID, Invert: true}})
	egress := f.Chain("egress", nftables.ChainTypeNAT, nftables.ChainHookPostrouting, nftables.ChainPriorityNATSource, -10)
	f.Rule(egress, out, nft.InputPrefix(vethPrefix), nft.OpensTCP(), masquerade)
	f.Rule(egress, out, nft.InputPrefix(vethPrefix), notTCP(), masquerade)
	f.Rule(egress, out, overlay(expr.CmpOpEq), masquerade)
	resumes := slices.Concat(nft.Tracked(expr.CtKeySTATE, expr.CtStateBitNEW, expr.CmpOpNeq), overlay(expr.CmpOpEq), out)
	f.Rule(answers, resumes, continuesTCP(), nft.Accept())
	f.Rule(answers, resumes, nft.Protocol(unix.IPPROTO_UDP), nft.Accept())
	return err
}

// anchorsTable exists on plain hosts that track connections. It is of the family ip, because inet has no dup.
func anchorsTable() *nftables.Table {
	return &nftables.Table{Name: "drover-anchors", Family: nftables.TableFamilyIPv4}
}

// anchorRules returns the routing rule for the packets that the filter sends to an anchor. Their lookup has no source address.
func (r *Router) anchorRules() []*netlink.Rule {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.desired.tracking.on {
		return nil
	}
	rule := netlink.NewRule()
	rule.Table, rule.OifName = TablePeers, Device
	return []*netlink.Rule{rule}
}

// anchorFilter is what the installed anchorsTable was made from.
type anchorFilter struct {
	nodes   []netip.Addr
	overlay int
	trouble string // the last error
}

// reconcileAnchors reconciles anchorsTable. Errors are only logged, because pods can run without it. The caller holds setting.
func (r *Router) reconcileAnchors(x index, overlay int) {
	if err := r.setAnchors(x, overlay); err == nil {
		r.anchors.trouble = ""
	} else if err.Error() != r.anchors.trouble {
		r.anchors.trouble = err.Error()
		r.cfg.Log.Error("pods that move here will lose their connections to the internet; load the modules nft_dup_ipv4, nft_fib_ipv4 and nft_reject_ipv4", "err", err)
	}
}

// AnchorsError returns why the last Set could not install the rules that send connections to their anchors, or nil.
func (r *Router) AnchorsError() error {
	r.setting.Lock()
	defer r.setting.Unlock()
	if r.anchors.trouble == "" {
		return nil
	}
	return errors.New(r.anchors.trouble)
}

func (r *Router) setAnchors(x index, overlay int) error {
	change, err := nft.Edit(int(r.ns), anchorsTable().Name) // its buffers hold a rule for each of many peers
	if err != nil {
		return err
	}
	change.Table = anchorsTable()
	f, conn := filter{change}, change.Conn
	next := anchorFilter{nodes: slices.SortedFunc(maps.Values(x.peers), netip.Addr.Compare), overlay: overlay}
	// The kernel's map, unlike r.anchors, also has the nodes that were removed while no agent ran.
	before, missing := conn.GetSetElements(anchorsMap(f.Table))
	switch installed := missing == nil; {
	case !x.tracking.on && installed:
		return nft.RemoveTable(int(r.ns), f.Table)
	case !x.tracking.on, installed && overlay == r.anchors.overlay && slices.Equal(next.nodes, r.anchors.nodes):
		return nil
	}
	removed := map[uint32]bool{}
	for _, e := range before {
		if node, _ := netip.AddrFromSlice(e.Val); node.Is4() && !slices.Contains(next.nodes, node) {
			removed[binary.BigEndian.Uint32(e.Val)] = true
		}
	}
	f.Empty()
	f.addReturning(r.cfg.PodCIDR)
	f.addLost()
	f.anchorKeptClients(r.cfg.PodCIDR, next.nodes)
	if err := errors.Join(f.addAnchors(next.nodes, overlay, false), conn.Flush()); err != nil {
		return err
	}
	r.anchors = next
	return r.loseAnchors(removed)
}

// addReturning adds this rule:
//
//	chain again { type filter hook prerouting priority raw
//	  iifname "drover-vx" ip daddr PODS ip ttl != 63 fib saddr oifname "drv*" notrack
//	}
//
// It matches the packets of a local pod that return, because their destination is moving here. Those through a Service would get
// another port if they were tracked twice. The TTL exempts the pod's remnant, whose packets have passed only one node.
func (f filter) addReturning(pods netip.Prefix) {
	const ttlOffset, afterOneNode = 8, 63
	again := f.Chain("again", nftables.ChainTypeFilter, nftables.ChainHookPrerouting, nftables.ChainPriorityRaw, 0)
	f.Rule(again, overlay(expr.CmpOpEq), nft.HeaderOf(pods.Addr()).Destination(expr.CmpOpEq, pods), []expr.Any{
		&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseNetworkHeader, Offset: ttlOffset, Len: 1},
		&expr.Cmp{Op: expr.CmpOpNeq, Register: 1, Data: []byte{afterOneNode}},
		&expr.Fib{Register: 1, FlagSADDR: true, ResultOIFNAME: true}, &expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte(vethPrefix)},
		&expr.Notrack{},
	})
}

// lostAnchor is the mark of a TCP connection whose anchor has left the mesh. No node has that address.
const lostAnchor = 0xffffff58

// addLost adds this rule, so that a pod does not wait for a timeout:
//
//	chain lost { type filter hook forward priority filter
//	  ct mark LOST meta l4proto tcp reject with tcp reset
//	}
func (f filter) addLost() {
	f.Rule(f.Chain("lost", nftables.ChainTypeFilter, nftables.ChainHookForward, nftables.ChainPriorityFilter, 0),
		nft.Mark(lostAnchor), nft.Protocol(unix.IPPROTO_TCP), []expr.Any{&expr.Reject{Type: unix.NFT_REJECT_TCP_RST}})
}

// loseAnchors ends the TCP connections with one of the marks, and lets such UDP flows begin again on this node.
func (r *Router) loseAnchors(marks map[uint32]bool) error {
	if len(marks) == 0 {
		return nil
	}
	table, err := conntrack.Open(int(r.ns))
	if err != nil {
		return err
	}
	defer r.closing.Go(func() { _ = table.Close() })
	flows, err := table.All()
	errs := []error{err}
	for _, f := range flows {
		switch {
		case !marks[f.Mark] || !r.cfg.PodCIDR.Contains(f.Orig.Src.Addr()):
		case f.Protocol == unix.IPPROTO_TCP:
			f.Mark = lostAnchor
			errs = append(errs, table.Put(f))
		default:
			errs = append(errs, table.Delete(f))
		}
	}
	return errors.Join(errs...)
}
