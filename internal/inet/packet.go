package inet

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"
)

// Flags of a TCP segment.
const (
	FIN = 0x01
	PSH = 0x08
	ACK = 0x10
)

// Segment is a TCP segment (RFC 9293, section 3.1).
type Segment struct {
	From, To      netip.AddrPort
	Sequence, Ack uint32
	Flags         byte
	Window        uint16
	Options, Data []byte // the length of Options is a multiple of 4
}

// Bytes encodes the segment, without an IP header.
func (s Segment) Bytes() []byte {
	const headerSize, checksumAt = 20, 16
	be := binary.BigEndian
	b := be.AppendUint16(be.AppendUint16(nil, s.From.Port()), s.To.Port())
	b = be.AppendUint32(be.AppendUint32(b, s.Sequence), s.Ack)
	b = be.AppendUint16(append(b, byte((headerSize+len(s.Options))/4<<4), s.Flags), s.Window)
	b = slices.Concat(b, make([]byte, headerSize-checksumAt), s.Options, s.Data)
	be.PutUint16(b[checksumAt:], TransportChecksum(s.From.Addr(), s.To.Addr(), unix.IPPROTO_TCP, b))
	return b
}

// Timestamps encodes that option of TCP (RFC 7323), with its padding.
func Timestamps(value, echo uint32) []byte {
	return binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32([]byte{1, 1, 8, 10}, value), echo)
}

// Packet puts an IP header before a segment or a datagram (RFC 791, section 3.1; RFC 8200, section 3).
func Packet(from, to netip.Addr, protocol byte, payload []byte) []byte {
	const hops = 64
	be := binary.BigEndian
	if !to.Is4() {
		return slices.Concat(be.AppendUint16([]byte{0x60, 0, 0, 0}, uint16(len(payload))), []byte{protocol, hops}, from.AsSlice(), to.AsSlice(), payload)
	}
	header := slices.Concat(be.AppendUint16([]byte{0x45, 0}, uint16(20+len(payload))), []byte{0, 0, 0, 0, hops, protocol, 0, 0}, from.AsSlice(), to.AsSlice())
	be.PutUint16(header[10:], Checksum(header))
	return append(header, payload...)
}

// Inject sends a [Packet] to an address in the calling thread's network namespace. It arrives over the loopback device, so it may
// have any source address and size. mark is its SO_MARK.
func Inject(to netip.Addr, packet []byte, mark int) error {
	family, protocol := unix.AF_INET, unix.IPPROTO_RAW
	if !to.Is4() {
		family, protocol = unix.AF_INET6, int(packet[6])
	}
	fd, err := unix.Socket(family, unix.SOCK_RAW|unix.SOCK_CLOEXEC, protocol)
	if err != nil {
		return fmt.Errorf("opening a raw socket: %w", err)
	}
	defer unix.Close(fd)
	err = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_MARK, mark)
	switch {
	case err != nil:
	case to.Is4():
		err = unix.Sendto(fd, packet, 0, &unix.SockaddrInet4{Addr: to.As4()})
	default:
		// The kernel writes this header. With ours, the receiving socket would keep the address's device from being deleted.
		err = errors.Join(unix.SetsockoptInt(fd, unix.SOL_IPV6, unix.IPV6_FREEBIND, 1), unix.Bind(fd, &unix.SockaddrInet6{Addr: [16]byte(packet[8:])}))
		if err == nil {
			err = unix.Sendto(fd, packet[40:], 0, &unix.SockaddrInet6{Addr: to.As16()})
		}
	}
	if err != nil {
		return fmt.Errorf("sending a packet to %s: %w", to, err)
	}
	return nil
}
