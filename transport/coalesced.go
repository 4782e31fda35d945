package transport

import (
	"encoding/binary"
	"hash/maphash"
	"net"

	"golang.org/x/net/ipv4"
	"golang.org/x/sys/unix"
)

const (
	// maxCoalesced is the most bytes that the kernel returns in one read. The length field of the UDP header sets the limit.
	maxCoalesced = 64 << 10
	// maxControl is the buffer size for control messages: datagram size, ECN bits and destination, for both IP versions.
	maxControl = 128
)

// coalesced is a socket that reads a batch of datagrams in one call (UDP_GRO, udp(7)). quic-go sends in batches, but lets the
// kernel split them on receipt, which costs more than decrypting them.
type coalesced struct {
	*net.UDPConn

	// Only the reading goroutine uses these fields.
	buffer  [maxCoalesced]byte
	control [maxControl]byte
	rest    []byte // the datagrams in buffer that were not returned yet
	size    int    // size of each datagram except the last
	about   []byte // the used part of control
	from    *net.UDPAddr
	intake  intake
	seed    maphash.Seed
	recent  [4096]uint64 // hashes of datagrams
}

// coalesce wraps a socket for batched reads. See [intake] for processed.
func coalesce(socket *net.UDPConn, processed func() uint64) *coalesced {
	if raw, err := socket.SyscallConn(); err == nil { // if this fails, datagrams are read one by one
		_ = raw.Control(func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), unix.SOL_UDP, unix.UDP_GRO, 1) })
	}
	return &coalesced{UDPConn: socket, seed: maphash.MakeSeed(), intake: intake{processed: processed}}
}

// ReadBatch waits for datagrams and puts one into each message. quic-go uses this method if the socket has it.
func (c *coalesced) ReadBatch(messages []ipv4.Message, _ int) (n int, err error) {
	for n == 0 || n < len(messages) && len(c.rest) > 0 {
		if len(c.rest) == 0 {
			if err := c.read(); err != nil {
				return 0, err
			}
			continue
		}
		datagram := c.rest[:min(c.size, len(c.rest))]
		if c.rest = c.rest[len(datagram):]; !c.duplicate(datagram) {
			m := &messages[n]
			m.N, m.NN, m.Addr = copy(m.Buffers[0], datagram), copy(m.OOB, c.about), c.from
			n++
		}
	}
	c.intake.admit(n)
	return n, nil
}

// duplicate reports whether a datagram has just arrived from the same sender. Redundant copies would fill the short queues of quic-go.
func (c *coalesced) duplicate(datagram []byte) bool {
	hash := maphash.Bytes(c.seed, datagram) ^ maphash.Comparable(c.seed, c.from.AddrPort())
	slot := &c.recent[hash%uint64(len(c.recent))]
	seen := *slot == hash
	*slot = hash
	return seen
}

func (c *coalesced) read() error {
	n, about, _, from, err := c.ReadMsgUDPAddrPort(c.buffer[:], c.control[:])
	if err != nil {
		return err
	}
	c.rest, c.about = c.buffer[:n], c.control[:about]
	c.size = datagramSize(c.about, n)
	if c.from.AddrPort() != from { // callers keep the address, so allocate a new one instead of changing it
		c.from = net.UDPAddrFromAddrPort(from)
	}
	return nil
}

// datagramSize returns the size of each datagram in a read of all bytes, according to its control messages.
func datagramSize(control []byte, all int) int {
	for len(control) > 0 {
		header, body, rest, err := unix.ParseOneSocketControlMessage(control)
		if err != nil {
			break
		}
		if header.Level == unix.SOL_UDP && header.Type == unix.UDP_GRO && len(body) >= 4 {
			return max(1, int(binary.NativeEndian.Uint32(body)))
		}
		control = rest
	}
	return all
}
