package doorbell

import (
	"encoding/binary"
	"fmt"
	"net/netip"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/internal/inet"
)

// The ICMP types of a ping (RFC 792, RFC 4443).
const echoRequest, echoRequest6 = 8, 128

// Packet is the headers of an IP packet. Its ports are 0 unless it is TCP or UDP.
type Packet struct {
	From, To netip.AddrPort
	Protocol byte
	Notice   bool // it is ICMP, but no ping: an error, a reply, or part of neighbour discovery
	// Bare means that it is an acknowledgement or a keep-alive of TCP. The other fields are set only then.
	Bare          bool
	sequence, ack uint32
	data          int
	timestamps    []byte // the value and the echo, or nil
}

// Parse reads a packet, or its beginning (RFC 791, section 3.1; RFC 8200, section 3; RFC 9293, section 3.1). What is missing stays zero.
func Parse(b []byte) (p Packet) {
	var from, to netip.Addr
	var header, size int
	switch {
	case len(b) >= 20 && b[0]>>4 == 4:
		from, to, p.Protocol = netip.AddrFrom4([4]byte(b[12:])), netip.AddrFrom4([4]byte(b[16:])), b[9]
		if header, size = int(b[0]&0xf)*4, int(binary.BigEndian.Uint16(b[2:])); binary.BigEndian.Uint16(b[6:])&0x1fff != 0 {
			header = len(b) // a later fragment has no ports
		}
	case len(b) >= 40 && b[0]>>4 == 6:
		from, to, p.Protocol = netip.AddrFrom16([16]byte(b[8:])), netip.AddrFrom16([16]byte(b[24:])), b[6]
		header, size = 40, 40+int(binary.BigEndian.Uint16(b[4:]))
	}
	p.From, p.To, b = netip.AddrPortFrom(from, 0), netip.AddrPortFrom(to, 0), b[min(header, len(b)):]
	p.Notice = len(b) > 0 && (p.Protocol == unix.IPPROTO_ICMP && b[0] != echoRequest || p.Protocol == unix.IPPROTO_ICMPV6 && b[0] != echoRequest6)
	if len(b) < 4 || p.Protocol != unix.IPPROTO_TCP && p.Protocol != unix.IPPROTO_UDP {
		return p
	}
	p.From, p.To = netip.AddrPortFrom(from, binary.BigEndian.Uint16(b)), netip.AddrPortFrom(to, binary.BigEndian.Uint16(b[2:]))
	if p.Protocol != unix.IPPROTO_TCP || len(b) < 20 || b[13] != inet.ACK {
		return p
	}
	tcpHeader := int(b[12]>>4) * 4
	if data := size - header - tcpHeader; data == 0 || data == 1 {
		p.Bare, p.data, p.sequence, p.ack = true, data, binary.BigEndian.Uint32(b[4:]), binary.BigEndian.Uint32(b[8:])
		if tcpHeader >= 32 && len(b) >= 32 && string(b[20:24]) == "\x01\x01\x08\x0a" { // RFC 7323, appendix A
			p.timestamps = b[24:32]
		}
	}
	return p
}

// Answer says what a socket that expects the sequence number next does with a packet, if that is nothing that its program would notice.
// A keep-alive has a reply (RFC 9293, section 3.8.4). It repeats the peer's idea of the socket's clock, which has stopped.
func (p Packet) Answer(next uint32, window uint16) (reply []byte, handled bool) {
	if !p.Bare || p.sequence != next-1 {
		return nil, p.Bare && p.sequence == next && p.data == 0
	}
	s := inet.Segment{From: p.To, To: p.From, Sequence: p.ack, Ack: next, Flags: inet.ACK, Window: window}
	if p.timestamps != nil {
		s.Options = inet.Timestamps(binary.BigEndian.Uint32(p.timestamps[4:]), binary.BigEndian.Uint32(p.timestamps))
	}
	return inet.Packet(p.To.Addr(), p.From.Addr(), unix.IPPROTO_TCP, s.Bytes()), true
}

// Describe says what a pod has received or sent.
func (p Packet) Describe(sent bool) string {
	kind := map[byte]string{unix.IPPROTO_TCP: "TCP", unix.IPPROTO_UDP: "UDP"}[p.Protocol]
	switch {
	case kind == "" && sent:
		return fmt.Sprintf("a packet to %v", p.To.Addr())
	case kind == "":
		return fmt.Sprintf("a packet from %v", p.From.Addr())
	case sent:
		return fmt.Sprintf("%s to %v", kind, p.To)
	}
	return fmt.Sprintf("%s from %v to port %d", kind, p.From.Addr(), p.To.Port())
}
