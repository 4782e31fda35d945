package traversal

import (
	"encoding/binary"
	"net/netip"
)

// The first byte of a packet. WireGuard's own are 1 to 4.
const (
	kindInitiation = 1
	kindResponse   = 2
	kindData       = 4

	kindPing    = 0xd1
	kindPong    = 0xd2
	kindRelayed = 0xd3
)

const (
	tagSize = 3
	// Overhead is the header of a relayed packet: its kind, a tag, and the address in the mesh of the other end.
	Overhead = 1 + tagSize + 4
	// keepaliveSize is that of WireGuard's shortest packet, which nobody answers.
	keepaliveSize = 32
	// maxRelayed is the longest packet that a relay forwards.
	maxRelayed = 2048

	maxCandidates = 8
	messageHeader = 1 + 4
	// maxMessage is the length of a sealed message with the most addresses.
	maxMessage = messageHeader + 12 + 8 + 1 + maxCandidates*(1+16+2) + 16
)

func isWireGuard(b []byte) bool {
	return len(b) >= keepaliveSize && b[0] >= kindInitiation && b[0] <= kindData
}

func isMessage(b []byte) bool {
	return len(b) > messageHeader && len(b) <= maxMessage && (b[0] == kindPing || b[0] == kindPong)
}

// appendHeader appends the header of a relayed packet.
func appendHeader(b []byte, tag [tagSize]byte, other netip.Addr) []byte {
	four := other.As4()
	return append(append(append(b, kindRelayed), tag[:]...), four[:]...)
}

// unwrap returns no payload unless b is a relayed packet with that tag, which holds a WireGuard packet or a message.
func unwrap(b []byte, tag [tagSize]byte) (other netip.Addr, payload []byte) {
	if len(b) <= Overhead || len(b) > maxRelayed || b[0] != kindRelayed || [tagSize]byte(b[1:]) != tag {
		return netip.Addr{}, nil
	}
	if payload = b[Overhead:]; !isWireGuard(payload) && !isMessage(payload) {
		return netip.Addr{}, nil
	}
	return netip.AddrFrom4([4]byte(b[1+tagSize:])), payload
}

// A message is a ping or its pong. Only its kind and sender are readable on the way.
type message struct {
	kind byte
	from netip.Addr // in the mesh
	id   uint64
	// direct means that the ping was not sent through a relay.
	direct bool
	// addrs are the sender's candidates. In a relay's pong, it is where the ping came from.
	addrs []netip.AddrPort
}

// senderOf returns who a message claims to be from.
func senderOf(b []byte) netip.Addr { return netip.AddrFrom4([4]byte(b[1:])) }

func (s secret) seal(m message) []byte {
	body := append(binary.BigEndian.AppendUint64(nil, m.id), 0)
	if m.direct {
		body[8] = 1
	}
	for _, a := range m.addrs[:min(len(m.addrs), maxCandidates)] {
		ip := a.Addr().AsSlice()
		body = binary.BigEndian.AppendUint16(append(append(body, byte(len(ip))), ip...), a.Port())
	}
	header := append([]byte{m.kind}, m.from.AsSlice()...)
	return append(header, s.aead.Seal(nil, nil, body, header)...)
}

func (s secret) open(b []byte) (m message, ok bool) {
	if !isMessage(b) {
		return m, false
	}
	body, err := s.aead.Open(nil, nil, b[messageHeader:], b[:messageHeader])
	if err != nil {
		return m, false
	}
	m, ok = parseBody(body)
	m.kind, m.from = b[0], senderOf(b)
	return m, ok
}

func parseBody(body []byte) (m message, ok bool) {
	if len(body) < 9 {
		return m, false
	}
	m.id, m.direct = binary.BigEndian.Uint64(body), body[8]&1 != 0
	for rest := body[9:]; len(rest) > 0; {
		size := int(rest[0])
		if size != 4 && size != 16 || len(rest) < 1+size+2 || len(m.addrs) == maxCandidates {
			return message{}, false
		}
		ip, _ := netip.AddrFromSlice(rest[1 : 1+size]) // the size is right
		m.addrs = append(m.addrs, netip.AddrPortFrom(ip.Unmap(), binary.BigEndian.Uint16(rest[1+size:])))
		rest = rest[1+size+2:]
	}
	return m, true
}
