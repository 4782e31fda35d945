package sockets

import (
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/sys/nft"
)

const (
	lockTable     = "drover-loopback"
	loopbackIndex = 1
	criuMark      = 0xC114 // of the packets that CRIU sends to restore a FIN (SOCCR_MARK in soccr/soccr.h)
)

// lockLoopback keeps a pod from sending TCP segments to itself. They are dropped on output, so the kernel knows that they were
// not sent, and sends them without a timeout after the next ACK.
//
// TCP takes a drop at the device's egress hook, which Linux has since 5.16, for local congestion. That spares a keepalive probe
// from counting as unanswered (tcp_keepalive_timer). But a window probe counts in any case, and after local congestion it is
// repeated without a back-off, which ends its connection in 8 s (tcp_send_probe0). So the ends that are sending, which get window
// probes and no keepalive, are dropped at the postrouting hook.
func lockLoopback(netNS string, sending []endpoints) error {
	err := lockAt(netNS, egressChain(), nil)
	if err != nil {
		err = ignoreUnsupported(lockAt(netNS, outputChain(), nil))
	} else if len(sending) > 0 {
		err = lockAt(netNS, outputChain(), sending)
	}
	if err != nil {
		return fmt.Errorf("stopping the pod's loopback traffic (nf_tables): %w", err)
	}
	return nil
}

func egressChain() *nftables.Chain {
	return &nftables.Chain{
		Name: "egress", Table: &nftables.Table{Name: lockTable, Family: nftables.TableFamilyNetdev}, Type: nftables.ChainTypeFilter,
		Hooknum: nftables.ChainHookEgress, Priority: nftables.ChainPriorityRaw, Device: "lo",
	}
}

func outputChain() *nftables.Chain {
	return &nftables.Chain{
		Name: "output", Table: &nftables.Table{Name: lockTable, Family: nftables.TableFamilyINet}, Type: nftables.ChainTypeFilter,
		Hooknum: nftables.ChainHookPostrouting, Priority: nftables.ChainPriorityRaw, // after a redirect has chosen lo
	}
}

// lockAt drops the segments of some ends at a chain's hook, or all segments if only is empty.
func lockAt(netNS string, chain *nftables.Chain, only []endpoints) error {
	return withRules(netNS, func(conn *nftables.Conn) error {
		// The table goes first, alone: a kernel without nf_tables answers a batch once, and Flush waits for an answer to each message.
		table := conn.AddTable(chain.Table)
		if err := conn.Flush(); err != nil {
			return err
		}
		ports, err := matchPorts(conn, table, only)
		if err != nil {
			return err
		}
		conn.AddChain(chain)
		conn.AddRule(&nftables.Rule{Table: table, Chain: chain, Exprs: slices.Concat([]expr.Any{
			&expr.Meta{Key: expr.MetaKeyOIF, Register: 1},
			&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: binaryutil.NativeEndian.PutUint32(loopbackIndex)},
			&expr.Meta{Key: expr.MetaKeyL4PROTO, Register: 1},
			&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte{unix.IPPROTO_TCP}},
			&expr.Meta{Key: expr.MetaKeyMARK, Register: 1},
			&expr.Cmp{Op: expr.CmpOpNeq, Register: 1, Data: binaryutil.NativeEndian.PutUint32(criuMark)},
		}, ports, []expr.Any{&expr.Verdict{Kind: expr.VerdictDrop}})})
		return conn.Flush()
	})
}

// matchPorts adds a set of the ends' ports to a table, and returns what selects their segments.
func matchPorts(conn *nftables.Conn, table *nftables.Table, ends []endpoints) ([]expr.Any, error) {
	if len(ends) == 0 {
		return nil, nil
	}
	set := &nftables.Set{Table: table, Name: "ports", KeyType: nftables.TypeInteger}
	if err := conn.AddSet(set, nil); err != nil {
		return nil, err
	}
	var elements []nftables.SetElement
	for _, e := range ends {
		elements = append(elements, nftables.SetElement{Key: binaryutil.BigEndian.PutUint32(uint32(e.local.Port())<<16 | uint32(e.remote.Port()))})
	}
	if err := errors.Join(nft.AddElements(conn, set, elements), conn.Flush()); err != nil {
		return nil, err
	}
	return []expr.Any{
		&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseTransportHeader, Len: 4},
		&expr.Lookup{SourceRegister: 1, SetName: set.Name},
	}, nil
}

// unlockLoopback undoes lockLoopback. It is idempotent.
func unlockLoopback(netNS string) error {
	err := ignoreUnsupported(withRules(netNS, func(conn *nftables.Conn) error {
		tables, err := conn.ListTables()
		for _, table := range tables {
			if table.Name == lockTable {
				conn.DelTable(table)
			}
		}
		return errors.Join(err, conn.Flush())
	}))
	if err != nil && !errors.Is(err, os.ErrNotExist) && !errors.Is(err, unix.EINVAL) { // the table or the namespace is gone
		return fmt.Errorf("resuming the pod's loopback traffic: %w", err)
	}
	return nil
}

func withRules(netNS string, change func(*nftables.Conn) error) error {
	ns, err := netns.GetFromPath(netNS)
	if err != nil {
		return err
	}
	defer ns.Close()
	conn, err := nftables.New(nftables.WithNetNSFd(int(ns)), nftables.AsLasting())
	if err != nil {
		return err
	}
	// Closing waits 10 to 20 ms for a kernel grace period, which the frozen pod should not.
	defer func() { go conn.CloseLasting() }() //nolint:errcheck // the change has been committed or refused
	return change(conn)
}

// ignoreUnsupported drops the error of a kernel without nf_tables, of which preflight has warned.
func ignoreUnsupported(err error) error {
	if errors.Is(err, unix.EOPNOTSUPP) || errors.Is(err, unix.EPROTONOSUPPORT) {
		return nil
	}
	return err
}
