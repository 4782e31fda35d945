package route

import (
	"encoding/binary"
	"net/netip"
	"slices"

	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
)

// This file has the expressions that nftables rules are built from.

// header gives the offsets and size of the addresses in an IP header, in bytes.
type header struct{ nfproto, from, to, size uint32 }

func headerOf(pods netip.Prefix) header {
	if pods.Addr().Is4() {
		return header{unix.NFPROTO_IPV4, 12, 16, 4} // RFC 791, section 3.1
	}
	return header{unix.NFPROTO_IPV6, 8, 24, 16} // RFC 8200, section 3
}

func (h header) family() []expr.Any {
	return []expr.Any{&expr.Meta{Key: expr.MetaKeyNFPROTO, Register: 1}, &expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte{byte(h.nfproto)}}}
}

// outside matches packets that originate outside the mesh.
func (h header) outside(pods netip.Prefix) []expr.Any {
	return slices.Concat(h.family(), overlay(expr.CmpOpNeq), h.source(expr.CmpOpNeq, pods))
}

func (h header) source(op expr.CmpOp, network netip.Prefix) []expr.Any {
	return h.address(h.from, op, network)
}

func (h header) destination(op expr.CmpOp, network netip.Prefix) []expr.Any {
	return h.address(h.to, op, network)
}

func (h header) address(at uint32, op expr.CmpOp, network netip.Prefix) []expr.Any {
	n := prefixOf(network)
	return []expr.Any{
		&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseNetworkHeader, Offset: at, Len: h.size},
		&expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: h.size, Mask: n.Mask, Xor: make([]byte, h.size)},
		&expr.Cmp{Op: op, Register: 1, Data: n.IP},
	}
}

func (h header) translate(to netip.Addr) []expr.Any {
	return []expr.Any{&expr.Immediate{Register: 1, Data: to.AsSlice()}, &expr.NAT{Type: expr.NATTypeSourceNAT, Family: h.nfproto, RegAddrMin: 1}}
}

// overlay compares a packet's input device with the overlay device.
func overlay(op expr.CmpOp) []expr.Any {
	return []expr.Any{&expr.Meta{Key: expr.MetaKeyIIFNAME, Register: 1}, &expr.Cmp{Op: op, Register: 1, Data: deviceName(Device)}}
}

// deviceName pads a device name to the kernel's fixed size.
func deviceName(name string) []byte {
	padded := make([]byte, unix.IFNAMSIZ)
	copy(padded, name)
	return padded
}

// from matches packets whose input device name starts with prefix.
func from(prefix string) []expr.Any {
	return []expr.Any{&expr.Meta{Key: expr.MetaKeyIIFNAME, Register: 1}, &expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte(prefix)}}
}

func protocol(number byte) []expr.Any {
	return []expr.Any{&expr.Meta{Key: expr.MetaKeyL4PROTO, Register: 1}, &expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte{number}}}
}

// Flags of TCP: RFC 9293, section 3.1.
const tcpFIN, tcpSYN, tcpRST, tcpACK = 0x01, 0x02, 0x04, 0x10

// opens matches packets that open a TCP connection.
func opens() []expr.Any {
	return append(protocol(unix.IPPROTO_TCP),
		&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseTransportHeader, Offset: 13, Len: 1},
		&expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: 1, Mask: []byte{tcpFIN | tcpSYN | tcpRST | tcpACK}, Xor: []byte{0}},
		&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte{tcpSYN}},
	)
}

// to compares the destination port of a TCP or UDP packet.
func to(proto uint8, op expr.CmpOp, port uint16) []expr.Any {
	return append(protocol(proto),
		&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseTransportHeader, Offset: 2, Len: 2},
		&expr.Cmp{Op: op, Register: 1, Data: binary.BigEndian.AppendUint16(nil, port)},
	)
}

// asks matches datagrams to a port below the ephemeral range, which starts at firstChosen.
func asks() []expr.Any { return to(unix.IPPROTO_UDP, expr.CmpOpLt, firstChosen) }

// firstChosen is the first port of the default net.ipv4.ip_local_port_range.
const firstChosen = 32768

// Conntrack status bits of a NATed connection: IPS_SRC_NAT and IPS_DST_NAT, linux/netfilter/nf_conntrack_common.h.
const (
	sourceTranslated      = 1 << 4
	destinationTranslated = 1 << 5
)

// translatedAs matches packets whose connection has the given kind of NAT (CmpOpNeq) or lacks it (CmpOpEq).
func translatedAs(way uint32, op expr.CmpOp) []expr.Any { return tracked(expr.CtKeySTATUS, way, op) }

// untracked matches TCP segments that conntrack marks as invalid, such as those that arrive too late.
func untracked() []expr.Any {
	return append(protocol(unix.IPPROTO_TCP), tracked(expr.CtKeySTATE, expr.CtStateBitINVALID, expr.CmpOpNeq)...)
}

// tracked compares bits of a packet's conntrack data with zero.
func tracked(key expr.CtKey, bits uint32, op expr.CmpOp) []expr.Any {
	return []expr.Any{
		&expr.Ct{Key: key, Register: 1},
		&expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: 4, Mask: binary.NativeEndian.AppendUint32(nil, bits), Xor: make([]byte, 4)},
		&expr.Cmp{Op: op, Register: 1, Data: make([]byte, 4)},
	}
}

func drop() []expr.Any { return []expr.Any{&expr.Verdict{Kind: expr.VerdictDrop}} }
