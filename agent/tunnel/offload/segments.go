package offload

import (
	"bytes"
	"encoding/binary"
	"math/bits"

	"golang.org/x/sys/unix"
)

// Layout of a VXLAN packet that carries TCP: IPv4, UDP, VXLAN, Ethernet, then the pod's own IPv4 and TCP.
const (
	ipv4       = 20                // bytes of an IPv4 header without options
	outer      = ipv4 + 8 + 8 + 14 // where the pod's packet begins
	flagsAt    = 13                // in TCP's header (RFC 9293, section 3.1)
	checksumAt = 16                // in TCP's header
	fin        = 0x01
	psh        = 0x08
	ack        = 0x10
)

// parts returns the offsets of the pod's TCP header and payload. It returns 0 if p is not TCP in VXLAN, is a fragment or has IP
// options.
func parts(p []byte) (tcp, data int) {
	if len(p) < outer || p[0] != 0x45 || p[9] != unix.IPPROTO_UDP || p[outer-2] != 0x08 || p[outer-1] != 0x00 || fragment(p) {
		return 0, 0
	}
	if tcp, data = bareParts(p[outer:]); tcp == 0 {
		return 0, 0
	}
	return outer + tcp, outer + data
}

// bareParts is parts for TCP without VXLAN around it, as hosts send it to nodes behind NAT.
func bareParts(p []byte) (tcp, data int) {
	if len(p) < ipv4+20 || p[0] != 0x45 || p[9] != unix.IPPROTO_TCP || fragment(p) {
		return 0, 0
	}
	if data = ipv4 + int(p[ipv4+12]>>4)*4; data < ipv4+20 || data > len(p) {
		return 0, 0
	}
	return ipv4, data
}

func fragment(ip []byte) bool { return binary.BigEndian.Uint16(ip[6:])&0x3fff != 0 }

// cut splits a large packet into segments with size bytes of payload each, and returns their number. A packet that it cannot
// split correctly would be lost anyway.
func cut(in []byte, size int, bufs [][]byte, sizes []int, offset int) int {
	tcp, data := parts(in)
	if tcp == 0 {
		tcp, data = bareParts(in)
	}
	if tcp == 0 || size == 0 {
		return 0
	}
	number, be, inner := binary.BigEndian.Uint32(in[tcp+4:]), binary.BigEndian, tcp-ipv4
	ids := [2]uint16{be.Uint16(in[4:]), be.Uint16(in[inner+4:])}
	n := 0
	for at := data; at < len(in) && n < len(bufs); n++ {
		end := min(at+size, len(in))
		out := bufs[n][offset : offset+data+end-at]
		copy(out, in[:data])
		copy(out[data:], in[at:end])
		be.PutUint16(out[4:], ids[0]+uint16(n))
		be.PutUint16(out[inner+4:], ids[1]+uint16(n))
		if inner == 0 {
			setLength(out, len(out))
		} else {
			setLengths(out, len(out))
		}
		be.PutUint32(out[tcp+4:], number+uint32(at-data))
		if end < len(in) {
			out[tcp+flagsAt] &^= fin | psh
		}
		be.PutUint16(out[tcp+checksumAt:], 0)
		be.PutUint16(out[tcp+checksumAt:], ^fold(sum(out[tcp:], pseudo(out[inner:]))))
		sizes[n], at = len(out), end
	}
	return n
}

// setLengths writes a packet's length into its headers. It sets the UDP checksum to 0, meaning none: the payload has its own
// checksum, and the tunnel protects integrity.
func setLengths(p []byte, length int) {
	setLength(p, length)
	setLength(p[outer:], length-outer)
	binary.BigEndian.PutUint32(p[ipv4+4:], uint32(length-ipv4)<<16)
}

func setLength(ip []byte, length int) {
	binary.BigEndian.PutUint16(ip[2:], uint16(length))
	binary.BigEndian.PutUint16(ip[10:], 0)
	binary.BigEndian.PutUint16(ip[10:], ^fold(sum(ip[:ipv4], 0)))
}

// maxJoined is the largest size of a coalesced packet, limited by IPv4's 16-bit length field.
const maxJoined = 1<<16 - 1

// join returns how many leading packets carry consecutive data of one connection and have otherwise equal headers. The result
// is at least 1. The kernel does the same for other devices (net/ipv4/tcp_offload.c, tcp_gro_receive).
func join(bufs [][]byte, offset int) int {
	first := bufs[0][offset:]
	tcp, data := parts(first)
	if tcp == 0 || len(first) == data || !plain(first, tcp) {
		return 1
	}
	size, length, number := len(first)-data, len(first), binary.BigEndian.Uint32(first[tcp+4:])
	for i, before := 1, first; i < len(bufs); i++ {
		p := bufs[i][offset:]
		_, d := parts(p)
		more := len(p) - d
		if d != data || more == 0 || more > size || length+more > maxJoined || len(before)-data < size || before[tcp+flagsAt]&psh != 0 ||
			binary.BigEndian.Uint32(p[tcp+4:]) != number+uint32(length-data) || !alike(first, p, tcp, data) || !plain(p, tcp) {
			return i
		}
		length, before = length+more, p
	}
	return len(bufs)
}

// plain reports whether a packet is an ordinary TCP data segment with a valid checksum.
func plain(p []byte, tcp int) bool {
	return p[tcp+flagsAt]&^psh == ack && fold(sum(p[tcp:], pseudo(p[outer:]))) == 0xffff
}

// alike reports whether two packets have equal headers, ignoring lengths, checksums, IPv4 IDs, the TCP sequence number and PSH.
func alike(a, b []byte, tcp, data int) bool {
	same := func(from, to int) bool { return bytes.Equal(a[from:to], b[from:to]) }
	return same(0, 2) && same(6, 10) && same(12, ipv4+4) && same(ipv4+8, outer+2) && same(outer+6, outer+10) && same(outer+12, tcp+4) &&
		same(tcp+8, tcp+flagsAt) && same(tcp+flagsAt+1, tcp+checksumAt) && same(tcp+checksumAt+2, data)
}

// lengthen updates a packet's headers for a new total length. It sets the TCP checksum to the pseudo-header sum, which the
// kernel completes if needed.
func lengthen(p []byte, length int, push byte) {
	setLengths(p, length)
	tcp := outer + ipv4
	p[tcp+flagsAt] |= push
	binary.BigEndian.PutUint16(p[tcp+checksumAt:], fold(pseudo(p[outer:])))
}

// finish completes a partial checksum, which covers only the pseudo-header.
func finish(p []byte, start, at int) bool {
	if start+at+2 > len(p) {
		return false
	}
	// The field holds the pseudo-header's sum already.
	binary.BigEndian.PutUint16(p[start+at:], ^fold(sum(p[start:], 0)))
	return true
}

// pseudo is the sum of TCP's pseudo-header (RFC 9293, section 3.1) of an IPv4 packet.
func pseudo(ip []byte) uint64 {
	return sum(ip[12:ipv4], uint64(ip[9])+uint64(binary.BigEndian.Uint16(ip[2:])-ipv4))
}

// sum adds b to a sum of 16-bit words in ones' complement, eight bytes at a time (RFC 1071, section 2).
func sum(b []byte, s uint64) uint64 {
	var carry uint64
	for len(b) >= 32 {
		s, carry = bits.Add64(s, binary.BigEndian.Uint64(b), carry)
		s, carry = bits.Add64(s, binary.BigEndian.Uint64(b[8:]), carry)
		s, carry = bits.Add64(s, binary.BigEndian.Uint64(b[16:]), carry)
		s, carry = bits.Add64(s, binary.BigEndian.Uint64(b[24:]), carry)
		b = b[32:]
	}
	for len(b) >= 8 {
		s, carry = bits.Add64(s, binary.BigEndian.Uint64(b), carry)
		b = b[8:]
	}
	var rest [8]byte
	copy(rest[:], b)
	s, carry = bits.Add64(s, binary.BigEndian.Uint64(rest[:]), carry)
	s, carry = bits.Add64(s, carry, 0)
	return s + carry
}

func fold(s uint64) uint16 {
	s = s>>32 + s&0xffffffff
	s = s>>32 + s&0xffffffff
	s = s>>16 + s&0xffff
	s = s>>16 + s&0xffff
	return uint16(s)
}
