// Package conntrack reads and writes the kernel's table of tracked connections, including their NAT.
package conntrack

import (
	"encoding/binary"
	"fmt"
	"net/netip"

	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

// Tuple identifies the packets of one direction of a connection.
type Tuple struct {
	Src netip.AddrPort `json:"src"`
	Dst netip.AddrPort `json:"dst"`
}

// Inverse returns the tuple of the answers to t.
func (t Tuple) Inverse() Tuple { return Tuple{t.Dst, t.Src} }

// Flow is a tracked connection. Both tuples describe packets as they arrive at the host, before NAT.
type Flow struct {
	Protocol uint8  `json:"protocol"`
	Orig     Tuple  `json:"orig"`
	Reply    Tuple  `json:"reply"`
	State    uint8  `json:"state,omitempty"` // of TCP
	Timeout  uint32 `json:"timeout"`         // in seconds
	Mark     uint32 `json:"mark,omitempty"`
	// Passive means that the packets of both tuples pass unchanged, even if the tuples are not each other's inverse. Packets
	// don't extend the timeout of such a flow.
	Passive bool `json:"-"`
	// Unanswered means that the host has seen packets of Orig only.
	Unanswered bool `json:"-"`
	// Opening means that the entry is made for a SYN that is yet to be sent. In another state that SYN may replace it.
	Opening bool `json:"-"`

	zoned bool // it is outside the default zone
}

// KeptClient is drover's mark for a connection whose destination this host translates, and whose source it must leave unchanged.
// Its other marks are nodes' addresses, and this is none.
const KeptClient = 88

// DNAT reports whether the host changes the destination of the connection.
func (f Flow) DNAT() bool { return !f.Passive && f.Orig.Dst != f.Reply.Src }

// SNAT reports whether the host changes the source of the connection.
func (f Flow) SNAT() bool { return !f.Passive && f.Orig.Src != f.Reply.Dst }

// NAT reports whether the host changes either end of the connection.
func (f Flow) NAT() bool { return f.DNAT() || f.SNAT() }

// Open reports whether f is an established TCP connection, or UDP, which has no state.
func (f Flow) Open() bool { return f.Protocol == unix.IPPROTO_UDP || f.State == Established }

// States of a TCP flow (linux/netfilter/nf_conntrack_tcp.h). In TimeWait and those after it, a SYN replaces the entry.
const (
	synSent     = 1
	synReceived = 2
	Established = 3
	FinWait     = 4
	TimeWait    = 7
)

// Attributes of ctnetlink, by the attribute that contains them (linux/netfilter/nfnetlink_conntrack.h).
const (
	ctaOrig, ctaReply, ctaStatus, ctaProtoInfo, ctaSNAT, ctaTimeout, ctaMark, ctaDNAT, ctaZone, ctaFilter = 1, 2, 3, 4, 6, 7, 8, 13, 18, 25

	tupleIP, tupleProto                     = 1, 2
	ipSrc, ipDst, ip6Src, ip6Dst            = 1, 2, 3, 4
	protoNumber, protoSrcPort, protoDstPort = 1, 2, 3
	protoInfoTCP                            = 1
	tcpState, tcpFlagsOrig, tcpFlagsReply   = 1, 4, 5
	natMinIP, natMaxIP, natProto            = 1, 2, 3
	natMinIP6, natMaxIP6                    = 4, 5
	natMinPort, natMaxPort                  = 1, 2
)

// Status bits of a flow (linux/netfilter/nf_conntrack_common.h).
const seenReply, assured, confirmed, fixedTimeout = 1 << 1, 1 << 2, 1 << 3, 1 << 10

// Flags of a TCP flow. A new entry has not seen the connection's earlier segments.
const (
	tcpCloseInit = 0x04 // as if it had seen the first FIN; otherwise no SYN would replace the entry
	tcpLiberal   = 0x08 // turns off the check of sequence numbers
)

// nest adds a nested attribute.
func nest(e *netlink.AttributeEncoder, kind uint16, fill func(*netlink.AttributeEncoder)) {
	e.Nested(kind, func(e *netlink.AttributeEncoder) error { fill(e); return nil })
}

func encodeAddr(e *netlink.AttributeEncoder, kind, kind6 uint16, addr netip.Addr) {
	if addr.Is6() {
		kind = kind6
	}
	e.Bytes(kind, addr.AsSlice())
}

func (t Tuple) encode(e *netlink.AttributeEncoder, kind uint16, protocol uint8) {
	nest(e, kind, func(e *netlink.AttributeEncoder) {
		nest(e, tupleIP, func(e *netlink.AttributeEncoder) {
			encodeAddr(e, ipSrc, ip6Src, t.Src.Addr())
			encodeAddr(e, ipDst, ip6Dst, t.Dst.Addr())
		})
		nest(e, tupleProto, func(e *netlink.AttributeEncoder) {
			e.Uint8(protoNumber, protocol)
			e.Uint16(protoSrcPort, t.Src.Port())
			e.Uint16(protoDstPort, t.Dst.Port())
		})
	})
}

func encodeNAT(e *netlink.AttributeEncoder, kind uint16, to netip.AddrPort) {
	nest(e, kind, func(e *netlink.AttributeEncoder) {
		encodeAddr(e, natMinIP, natMinIP6, to.Addr())
		encodeAddr(e, natMaxIP, natMaxIP6, to.Addr())
		nest(e, natProto, func(e *netlink.AttributeEncoder) {
			e.Uint16(natMinPort, to.Port())
			e.Uint16(natMaxPort, to.Port())
		})
	})
}

// encode describes a new entry. It counts as answered, so that no NAT rule is applied to it.
func (f Flow) encode(e *netlink.AttributeEncoder) {
	reply, status := f.Orig.Inverse(), uint32(seenReply|assured|confirmed) // the kernel applies the NAT to the reply tuple
	if f.Passive {
		reply, status = f.Reply, status|fixedTimeout
	}
	f.Orig.encode(e, ctaOrig, f.Protocol)
	reply.encode(e, ctaReply, f.Protocol)
	e.Uint32(ctaStatus, status)
	e.Uint32(ctaTimeout, f.Timeout)
	e.Uint32(ctaMark, f.Mark)
	if f.DNAT() {
		encodeNAT(e, ctaDNAT, f.Reply.Src)
	}
	if f.NAT() { // also an unchanged source, or the kernel would pick another port if the reply tuple is taken
		encodeNAT(e, ctaSNAT, f.Reply.Dst)
	}
	f.encodeState(e)
}

func (f Flow) encodeState(e *netlink.AttributeEncoder) {
	state, flags := max(f.State, synReceived), byte(tcpCloseInit|tcpLiberal) // the SYN-ACK may have passed another entry
	if f.Opening {
		state, flags = synSent, tcpLiberal
	}
	if f.Protocol == unix.IPPROTO_TCP {
		nest(e, ctaProtoInfo, func(e *netlink.AttributeEncoder) {
			nest(e, protoInfoTCP, func(e *netlink.AttributeEncoder) {
				e.Uint8(tcpState, state)
				e.Bytes(tcpFlagsOrig, []byte{flags, flags}) // flags and mask
				e.Bytes(tcpFlagsReply, []byte{flags, flags})
			})
		})
	}
}

// each calls f for every attribute below the current one, with the types of its parent and of itself. Only children of
// containers are visited.
func each(d *netlink.AttributeDecoder, f func(parent, kind uint16, d *netlink.AttributeDecoder)) {
	d.Nested(func(d *netlink.AttributeDecoder) error {
		for d.Next() {
			if parent := d.Type(); d.TypeFlags()&netlink.Nested != 0 {
				d.Nested(func(d *netlink.AttributeDecoder) error {
					for d.Next() {
						f(parent, d.Type(), d)
					}
					return nil
				})
			}
		}
		return nil
	})
}

func decodeTuple(d *netlink.AttributeDecoder) (t Tuple, protocol uint8) {
	var src, dst netip.Addr
	var srcPort, dstPort uint16
	each(d, func(parent, kind uint16, d *netlink.AttributeDecoder) {
		switch [2]uint16{parent, kind} {
		case [2]uint16{tupleIP, ipSrc}, [2]uint16{tupleIP, ip6Src}:
			src, _ = netip.AddrFromSlice(d.Bytes())
		case [2]uint16{tupleIP, ipDst}, [2]uint16{tupleIP, ip6Dst}:
			dst, _ = netip.AddrFromSlice(d.Bytes())
		case [2]uint16{tupleProto, protoNumber}:
			protocol = d.Uint8()
		case [2]uint16{tupleProto, protoSrcPort}:
			srcPort = d.Uint16()
		case [2]uint16{tupleProto, protoDstPort}:
			dstPort = d.Uint16()
		}
	})
	return Tuple{netip.AddrPortFrom(src, srcPort), netip.AddrPortFrom(dst, dstPort)}, protocol
}

// decode reads an entry. ok is false unless it is a TCP or UDP flow.
func decode(attributes []byte) (f Flow, ok bool, err error) {
	d, err := netlink.NewAttributeDecoder(attributes)
	if err != nil {
		return f, false, fmt.Errorf("reading a tracked connection: %w", err)
	}
	d.ByteOrder = binary.BigEndian
	for d.Next() {
		switch d.Type() {
		case ctaOrig:
			f.Orig, f.Protocol = decodeTuple(d)
		case ctaReply:
			f.Reply, _ = decodeTuple(d)
		case ctaStatus:
			status := d.Uint32()
			f.Passive, f.Unanswered = status&fixedTimeout != 0, status&seenReply == 0
		case ctaTimeout:
			f.Timeout = d.Uint32()
		case ctaMark:
			f.Mark = d.Uint32()
		case ctaZone:
			f.zoned = true
		case ctaProtoInfo:
			each(d, func(parent, kind uint16, d *netlink.AttributeDecoder) {
				if parent == protoInfoTCP && kind == tcpState {
					f.State = d.Uint8()
				}
			})
		}
	}
	if err := d.Err(); err != nil {
		return f, false, fmt.Errorf("reading a tracked connection: %w", err)
	}
	return f, f.Valid(), nil
}

// Valid reports whether f is a TCP or UDP flow between addresses of one family.
func (f Flow) Valid() bool {
	for _, end := range []netip.AddrPort{f.Orig.Src, f.Orig.Dst, f.Reply.Src, f.Reply.Dst} {
		if !end.IsValid() || end.Addr().Is4() != f.Orig.Src.Addr().Is4() {
			return false
		}
	}
	return f.Protocol == unix.IPPROTO_TCP || f.Protocol == unix.IPPROTO_UDP
}
