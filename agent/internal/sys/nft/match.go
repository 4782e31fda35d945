// Package nft has the parts that drover's nftables rules are built from, and changes tables atomically. A match uses register 1.
package nft

import (
	"encoding/binary"
	"net"
	"net/netip"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
)

// Header describes the header of IPv4 or IPv6.
type Header struct {
	NFProto uint32
	// The offsets and the size of the addresses, in bytes.
	SourceOffset, DestinationOffset, AddrSize uint32
}

// HeaderOf returns the header of addr's family.
func HeaderOf(addr netip.Addr) Header {
	if addr.Is4() {
		return Header{unix.NFPROTO_IPV4, 12, 16, 4} // RFC 791, section 3.1
	}
	return Header{unix.NFPROTO_IPV6, 8, 24, 16} // RFC 8200, section 3
}

// Family matches packets with this header. In an inet table it must precede the header's other matches.
func (h Header) Family() []expr.Any {
	return meta(expr.MetaKeyNFPROTO, expr.CmpOpEq, []byte{byte(h.NFProto)})
}

// Source compares a packet's source with a network.
func (h Header) Source(op expr.CmpOp, network netip.Prefix) []expr.Any {
	return h.address(h.SourceOffset, op, network)
}

// Destination compares a packet's destination with a network.
func (h Header) Destination(op expr.CmpOp, network netip.Prefix) []expr.Any {
	return h.address(h.DestinationOffset, op, network)
}

func (h Header) address(offset uint32, op expr.CmpOp, network netip.Prefix) []expr.Any {
	mask := net.CIDRMask(network.Bits(), network.Addr().BitLen())
	return []expr.Any{
		&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseNetworkHeader, Offset: offset, Len: h.AddrSize},
		&expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: h.AddrSize, Mask: mask, Xor: make([]byte, h.AddrSize)},
		&expr.Cmp{Op: op, Register: 1, Data: network.Masked().Addr().AsSlice()},
	}
}

// SNAT gives a connection another source address.
func (h Header) SNAT(to netip.Addr) []expr.Any {
	return []expr.Any{&expr.Immediate{Register: 1, Data: to.AsSlice()}, &expr.NAT{Type: expr.NATTypeSourceNAT, Family: h.NFProto, RegAddrMin: 1}}
}

func meta(key expr.MetaKey, op expr.CmpOp, value []byte) []expr.Any {
	return []expr.Any{&expr.Meta{Key: key, Register: 1}, &expr.Cmp{Op: op, Register: 1, Data: value}}
}

// DeviceName pads a device name to the kernel's fixed size.
func DeviceName(name string) []byte {
	padded := make([]byte, unix.IFNAMSIZ)
	copy(padded, name)
	return padded
}

// Input compares the name of a packet's input device.
func Input(op expr.CmpOp, device string) []expr.Any {
	return meta(expr.MetaKeyIIFNAME, op, DeviceName(device))
}

// Output compares the name of a packet's output device.
func Output(op expr.CmpOp, device string) []expr.Any {
	return meta(expr.MetaKeyOIFNAME, op, DeviceName(device))
}

// InputPrefix matches packets whose input device name starts with prefix.
func InputPrefix(prefix string) []expr.Any {
	return meta(expr.MetaKeyIIFNAME, expr.CmpOpEq, []byte(prefix))
}

// Protocol matches packets of a transport protocol.
func Protocol(number byte) []expr.Any { return meta(expr.MetaKeyL4PROTO, expr.CmpOpEq, []byte{number}) }

// Flags of TCP: RFC 9293, section 3.1.
const (
	FIN = 0x01
	SYN = 0x02
	RST = 0x04
	ACK = 0x10
)

// OpensTCP matches packets that open a TCP connection.
func OpensTCP() []expr.Any {
	return append(Protocol(unix.IPPROTO_TCP),
		&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseTransportHeader, Offset: 13, Len: 1},
		&expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: 1, Mask: []byte{FIN | SYN | RST | ACK}, Xor: []byte{0}},
		&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte{SYN}},
	)
}

// DestinationPort compares the destination port of a TCP or UDP packet.
func DestinationPort(protocol uint8, op expr.CmpOp, port uint16) []expr.Any {
	return append(Protocol(protocol),
		&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseTransportHeader, Offset: 2, Len: 2},
		&expr.Cmp{Op: op, Register: 1, Data: binary.BigEndian.AppendUint16(nil, port)},
	)
}

// Conntrack status bits of a NATed connection: IPS_SRC_NAT and IPS_DST_NAT, linux/netfilter/nf_conntrack_common.h.
const (
	StatusSNAT = 1 << 4
	StatusDNAT = 1 << 5
)

// Status matches packets whose connection has one of the status bits (CmpOpNeq) or none (CmpOpEq).
func Status(bits uint32, op expr.CmpOp) []expr.Any { return Tracked(expr.CtKeySTATUS, bits, op) }

// InvalidTCP matches TCP segments that conntrack marks as invalid, such as those that arrive too late.
func InvalidTCP() []expr.Any {
	return append(Protocol(unix.IPPROTO_TCP), Tracked(expr.CtKeySTATE, expr.CtStateBitINVALID, expr.CmpOpNeq)...)
}

// Tracked compares bits of a packet's conntrack data with zero.
func Tracked(key expr.CtKey, bits uint32, op expr.CmpOp) []expr.Any {
	return []expr.Any{
		&expr.Ct{Key: key, Register: 1},
		&expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: 4, Mask: binary.NativeEndian.AppendUint32(nil, bits), Xor: make([]byte, 4)},
		&expr.Cmp{Op: op, Register: 1, Data: make([]byte, 4)},
	}
}

// Drop discards the packet.
func Drop() []expr.Any { return []expr.Any{&expr.Verdict{Kind: expr.VerdictDrop}} }

// Accept ends this base chain for the packet. Other base chains still see it.
func Accept() []expr.Any { return []expr.Any{&expr.Verdict{Kind: expr.VerdictAccept}} }

// GoTo continues in another chain, and does not return.
func GoTo(chain *nftables.Chain) []expr.Any {
	return []expr.Any{&expr.Verdict{Kind: expr.VerdictGoto, Chain: chain.Name}}
}
