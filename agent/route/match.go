package route

import (
	"net/netip"
	"slices"

	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/sys/nft"
)

// filter is a change to one of this package's nftables tables.
type filter struct{ nft.Change }

// fromOutside matches packets that originate outside the mesh.
func fromOutside(pods netip.Prefix) []expr.Any {
	ip := nft.HeaderOf(pods.Addr())
	return slices.Concat(ip.Family(), overlay(expr.CmpOpNeq), ip.Source(expr.CmpOpNeq, pods))
}

// overlay compares a packet's input device with the overlay device.
func overlay(op expr.CmpOp) []expr.Any { return nft.Input(op, Device) }

// leavesBy compares the beginning of the name of a packet's output device.
func leavesBy(op expr.CmpOp, device []byte) []expr.Any {
	return []expr.Any{&expr.Meta{Key: expr.MetaKeyOIFNAME, Register: 1}, &expr.Cmp{Op: op, Register: 1, Data: device}}
}

// original matches the packets of the end that has opened a connection.
func original() []expr.Any {
	return []expr.Any{&expr.Ct{Key: expr.CtKeyDIRECTION, Register: 1}, &expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte{0}}}
}

func notTCP() []expr.Any {
	return []expr.Any{&expr.Meta{Key: expr.MetaKeyL4PROTO, Register: 1}, &expr.Cmp{Op: expr.CmpOpNeq, Register: 1, Data: []byte{unix.IPPROTO_TCP}}}
}

// continuesTCP matches TCP segments without a SYN.
func continuesTCP() []expr.Any {
	return append(nft.Protocol(unix.IPPROTO_TCP),
		&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseTransportHeader, Offset: 13, Len: 1},
		&expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: 1, Mask: []byte{nft.SYN}, Xor: []byte{0}},
		&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte{0}},
	)
}

// asks matches datagrams to a port below the ephemeral range, which starts at firstChosen.
func asks() []expr.Any { return nft.DestinationPort(unix.IPPROTO_UDP, expr.CmpOpLt, firstChosen) }

// firstChosen is the first port of the default net.ipv4.ip_local_port_range.
const firstChosen = 32768
