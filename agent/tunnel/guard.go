package tunnel

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
)

// guardTable is this package's nftables table.
const guardTable = "drover-tunnel"

// dropUntunnelled installs a rule that drops overlay packets that arrive outside a tunnel:
//
//	iifname != "drover-wg*" udp dport VXLAN @th,96,24 VNI drop
//
// It checks on every call that the table exists, because reloading a host's firewall often flushes the whole ruleset.
func (t *Tunnels) dropUntunnelled() error {
	if t.guarded {
		if there, err := guarded(); there || err != nil {
			return err
		}
	}
	port, vni := binary.BigEndian.AppendUint16(nil, t.cfg.VXLAN), binary.BigEndian.AppendUint32(nil, t.cfg.VNI)[1:]
	conn, err := nftables.New()
	if err == nil {
		table := &nftables.Table{Name: guardTable, Family: nftables.TableFamilyIPv4}
		conn.AddTable(table)
		conn.DelTable(table) // discard an earlier agent's rules, in the same transaction
		conn.AddTable(table)
		chain := conn.AddChain(&nftables.Chain{
			Name: "input", Table: table, Type: nftables.ChainTypeFilter, Hooknum: nftables.ChainHookInput, Priority: nftables.ChainPriorityFilter,
		})
		conn.AddRule(&nftables.Rule{Table: table, Chain: chain, Exprs: []expr.Any{
			&expr.Meta{Key: expr.MetaKeyIIFNAME, Register: 1},
			&expr.Cmp{Op: expr.CmpOpNeq, Register: 1, Data: []byte(devicePrefix)},
			&expr.Meta{Key: expr.MetaKeyL4PROTO, Register: 1},
			&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte{unix.IPPROTO_UDP}},
			&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseTransportHeader, Offset: 2, Len: 2},
			&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: port},
			&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseTransportHeader, Offset: 12, Len: 3}, // RFC 7348, section 5
			&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: vni},
			&expr.Verdict{Kind: expr.VerdictDrop},
		}})
		err = conn.Flush()
	}
	if err != nil {
		return fmt.Errorf("keeping packets off that come by no tunnel (nf_tables, see drover doctor): %w", err)
	}
	t.guarded = true
	return nil
}

func guarded() (bool, error) {
	conn, err := nftables.New()
	if err != nil {
		return false, err
	}
	tables, err := conn.ListTablesOfFamily(nftables.TableFamilyIPv4)
	return slices.ContainsFunc(tables, func(t *nftables.Table) bool { return t.Name == guardTable }), err
}

// unguard removes the filter. Without one, or without nf_tables, it does nothing.
func unguard() error {
	conn, err := nftables.New()
	if err != nil {
		return fmt.Errorf("removing the filter of the tunnels: %w", err)
	}
	conn.DelTable(&nftables.Table{Name: guardTable, Family: nftables.TableFamilyIPv4})
	err = conn.Flush()
	if err != nil && !errors.Is(err, unix.ENOENT) && !errors.Is(err, unix.EOPNOTSUPP) && !errors.Is(err, unix.EPROTONOSUPPORT) && !errors.Is(err, unix.EINVAL) {
		return fmt.Errorf("removing the filter of the tunnels: %w", err)
	}
	return nil
}
