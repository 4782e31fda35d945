package sockets

import (
	"errors"
	"fmt"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/sys/conntrack"
	"github.com/drover-mesh/drover/agent/internal/sys/nft"
	"github.com/drover-mesh/drover/agent/internal/sys/ruleset"
	"github.com/drover-mesh/drover/agent/internal/transfer/backlog"
)

// This file has "The pod's own packet filter" in DESIGN.md.

// maxFlows limits the tracked connections within a pod. Each lengthens the pause.
const maxFlows = 1 << 16

// filter is a pod's own packet filter.
type filter struct {
	Rules ruleset.Ruleset  `json:"rules"`
	Flows []conntrack.Flow `json:"flows,omitempty"`
}

func withNamespace(path string, do func(netns int) error) error {
	ns, err := netns.GetFromPath(path)
	if err != nil {
		return fmt.Errorf("opening the pod's network namespace: %w", err)
	}
	defer ns.Close()
	return do(int(ns))
}

// readFilter reads the rules of a frozen pod, if it may have any.
func (d *Dump) readFilter() (err error) {
	if d.Filtered {
		d.filter.Rules, err = readRules(d.NetNS)
	}
	return err
}

func readRules(netNS string) (rules ruleset.Ruleset, err error) {
	if err := withNamespace(netNS, func(netns int) (err error) { rules, err = ruleset.Read(netns); return err }); err != nil {
		return rules, fmt.Errorf("reading the pod's packet filter: %w", err)
	}
	return rules, nil
}

// CheckUnfiltered fails if a frozen pod has rules that the last scan did not find, because the dump would leave them out.
func CheckUnfiltered(netNS string) error {
	if rules, err := readRules(netNS); err != nil || rules.IsZero() {
		return err
	}
	return errors.New("the pod got a packet filter just before the freeze, too late to take it along; try again")
}

// list lists the pod's TCP sockets, and the tracked connections that a socket may still use.
func (d *Dump) list() (err error) {
	if d.tcp, err = d.listTCP(); err != nil || !d.Filtered {
		return err
	}
	if err := withNamespace(d.NetNS, func(netns int) (err error) { d.filter.Flows, err = conntrack.In(netns); return err }); err != nil {
		return err
	}
	d.filter.Flows = slices.DeleteFunc(d.filter.Flows, func(f conntrack.Flow) bool {
		_, client := d.tcp.connections[endpoints{f.Orig.Src, f.Orig.Dst}]
		_, server := d.tcp.connections[endpoints{f.Reply.Src, f.Reply.Dst}]
		return f.Protocol == unix.IPPROTO_TCP && !client && !server
	})
	if len(d.filter.Flows) > maxFlows {
		return fmt.Errorf("the pod's packet filter tracks %d connections, and a move keeps at most %d", len(d.filter.Flows), maxFlows)
	}
	d.tcp.nat = d.filter.nat()
	return nil
}

func (f filter) nat() conntrack.Translation {
	return conntrack.TranslationOf(f.Flows, unix.IPPROTO_TCP)
}

func natTable() *nftables.Table {
	return &nftables.Table{Name: "drover-nat", Family: nftables.TableFamilyINet}
}

// loadFlows makes a namespace translate the pod's connections, without its rules. The kernel does that if any rule needs connection
// tracking and any chain has the type nat.
func (f filter) loadFlows(netNS string) error {
	if len(f.Flows) == 0 {
		return nil
	}
	err := withRules(netNS, func(conn *nftables.Conn) error {
		change := nft.Change{Conn: conn, Table: conn.AddTable(natTable())}
		kind := nftables.ChainTypeFilter
		if slices.ContainsFunc(f.Flows, conntrack.Flow.NAT) {
			kind = nftables.ChainTypeNAT
		}
		change.Rule(change.Chain("output", kind, nftables.ChainHookOutput, nftables.ChainPriorityNATDest, 0), []expr.Any{&expr.Ct{Key: expr.CtKeySTATE, Register: 1}})
		raw := change.Chain("raw", nftables.ChainTypeFilter, nftables.ChainHookOutput, nftables.ChainPriorityRaw, 0)
		for _, mark := range backlog.RefillMarks() {
			change.Rule(raw, []expr.Any{
				&expr.Meta{Key: expr.MetaKeyMARK, Register: 1}, &expr.Cmp{Register: 1, Data: binaryutil.NativeEndian.PutUint32(mark)}, &expr.Notrack{},
			})
		}
		return conn.Flush()
	})
	if err != nil {
		return fmt.Errorf("tracking the pod's connections (nft_ct and nft_chain_nat): %w", err)
	}
	return withNamespace(netNS, func(netns int) error { return conntrack.PutIn(netns, f.Flows) })
}

// reopenFlows keeps the translation of waiting connections, whose clients are about to connect again.
func (f filter) reopenFlows(netNS string, waiting []tcpWaiting) error {
	var flows []conntrack.Flow
	for _, flow := range f.Flows {
		if flow.Protocol == unix.IPPROTO_TCP && slices.ContainsFunc(waiting, func(w tcpWaiting) bool {
			return flow.Orig == conntrack.Tuple{Src: w.Client, Dst: w.Server}
		}) {
			flow.Opening = true
			flows = append(flows, flow)
		}
	}
	if len(flows) == 0 {
		return nil
	}
	return withNamespace(netNS, func(netns int) error { return conntrack.PutIn(netns, flows) })
}

// loadRules puts the pod's rules in place of the table of loadFlows.
func (f filter) loadRules(netNS string) error {
	if f.Rules.IsZero() && len(f.Flows) == 0 {
		return nil
	}
	err := errors.Join(withNamespace(netNS, f.Rules.Load), withRules(netNS, func(conn *nftables.Conn) error {
		conn.DelTable(conn.AddTable(natTable()))
		return conn.Flush()
	}))
	if err != nil {
		return fmt.Errorf("restoring the pod's packet filter: %w", err)
	}
	return nil
}
