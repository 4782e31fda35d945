package sockets

import (
	"errors"
	"fmt"
	"os"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"
)

const (
	lockTable     = "drover-loopback"
	loopbackIndex = 1
	criuMark      = 0xC114 // of the packets that CRIU sends to restore a FIN (SOCCR_MARK in soccr/soccr.h)
)

// lockLoopback keeps a pod from sending TCP segments to itself. They are dropped on output, so the kernel knows that they were
// not sent, and sends them without a timeout after the next ACK.
func lockLoopback(netNS string) error {
	// The table goes first, alone: a kernel without nf_tables answers a batch once, and Flush waits for an answer to each message.
	addTable := func(conn *nftables.Conn, table *nftables.Table) { conn.AddTable(table) }
	err := changeRules(netNS, addTable, func(conn *nftables.Conn, table *nftables.Table) {
		chain := conn.AddChain(&nftables.Chain{
			Name: "output", Table: table, Type: nftables.ChainTypeFilter,
			Hooknum: nftables.ChainHookOutput, Priority: nftables.ChainPriorityRaw,
		})
		conn.AddRule(&nftables.Rule{Table: table, Chain: chain, Exprs: []expr.Any{
			&expr.Meta{Key: expr.MetaKeyOIF, Register: 1},
			&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: binaryutil.NativeEndian.PutUint32(loopbackIndex)},
			&expr.Meta{Key: expr.MetaKeyL4PROTO, Register: 1},
			&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte{unix.IPPROTO_TCP}},
			&expr.Meta{Key: expr.MetaKeyMARK, Register: 1},
			&expr.Cmp{Op: expr.CmpOpNeq, Register: 1, Data: binaryutil.NativeEndian.PutUint32(criuMark)},
			&expr.Verdict{Kind: expr.VerdictDrop},
		}})
	})
	if err != nil {
		return fmt.Errorf("stopping the pod's loopback traffic (nf_tables): %w", err)
	}
	return nil
}

// unlockLoopback undoes lockLoopback. It is idempotent.
func unlockLoopback(netNS string) error {
	err := changeRules(netNS, (*nftables.Conn).DelTable)
	if err != nil && !errors.Is(err, os.ErrNotExist) && !errors.Is(err, unix.EINVAL) { // the table or the namespace is gone
		return fmt.Errorf("resuming the pod's loopback traffic: %w", err)
	}
	return nil
}

// changeRules commits each change in turn. It does nothing on a kernel without nf_tables, of which preflight has warned.
func changeRules(netNS string, changes ...func(*nftables.Conn, *nftables.Table)) error {
	ns, err := netns.GetFromPath(netNS)
	if err != nil {
		return err
	}
	defer ns.Close()
	conn, err := nftables.New(nftables.WithNetNSFd(int(ns)), nftables.AsLasting())
	if err != nil {
		return ignoreUnsupported(err)
	}
	// Closing waits 10 to 20 ms for a kernel grace period, which the frozen pod should not.
	defer func() { go conn.CloseLasting() }() //nolint:errcheck // the change has been committed or refused
	for _, change := range changes {
		change(conn, &nftables.Table{Name: lockTable, Family: nftables.TableFamilyINet})
		if err := conn.Flush(); err != nil {
			return ignoreUnsupported(err)
		}
	}
	return nil
}

func ignoreUnsupported(err error) error {
	if errors.Is(err, unix.EOPNOTSUPP) || errors.Is(err, unix.EPROTONOSUPPORT) {
		return nil
	}
	return err
}
