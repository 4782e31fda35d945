package transport

import (
	"encoding/binary"
	"net"

	"golang.org/x/net/ipv4"
	"golang.org/x/sys/unix"
)

const (
	// maxCoalesced is the most that the kernel hands over as one, in bytes: what the length in UDP's header can say.
	maxCoalesced = 64 << 10
	// maxControl is room for what it says about them: their size, ECN bits and destination, for both versions of IP.
	maxControl = 128
)

// coalesced is a socket from which datagrams that came together are read together (UDP_GRO, udp(7)). quic-go sends them so, but would
// have the kernel split them before they are read, at more cost than to decrypt them.
type coalesced struct {
	*net.UDPConn

	// Of the one goroutine that reads.
	buffer  [maxCoalesced]byte
	control [maxControl]byte
	rest    []byte // of buffer: datagrams that were not handed out yet
	size    int    // of each but the last
	about   []byte // of control
	from    *net.UDPAddr
	intake  intake
}

// coalesce takes over the reading of a socket. processed is that of [intake].
func coalesce(socket *net.UDPConn, processed func() uint64) *coalesced {
	if raw, err := socket.SyscallConn(); err == nil { // where any of this fails they come one by one
		_ = raw.Control(func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), unix.SOL_UDP, unix.UDP_GRO, 1) })
	}
	return &coalesced{UDPConn: socket, intake: intake{processed: processed}}
}

// ReadBatch waits for datagrams, and puts one into each message. quic-go reads by it, if a socket has it.
func (c *coalesced) ReadBatch(messages []ipv4.Message, _ int) (n int, err error) {
	for len(c.rest) == 0 {
		if err := c.read(); err != nil {
			return 0, err
		}
	}
	for ; n < len(messages) && len(c.rest) > 0; n++ {
		m, size := &messages[n], min(c.size, len(c.rest))
		m.N, m.NN, m.Addr = copy(m.Buffers[0], c.rest[:size]), copy(m.OOB, c.about), c.from
		c.rest = c.rest[size:]
	}
	c.intake.admit(n)
	return n, nil
}

func (c *coalesced) read() error {
	n, about, _, from, err := c.ReadMsgUDPAddrPort(c.buffer[:], c.control[:])
	if err != nil {
		return err
	}
	c.rest, c.about = c.buffer[:n], c.control[:about]
	c.size = datagramSize(c.about, n)
	if c.from.AddrPort() != from { // whoever has got an address keeps it, so it is never changed
		c.from = net.UDPAddrFromAddrPort(from)
	}
	return nil
}

// datagramSize is that of each datagram in so many bytes, by the control messages that came with them.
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
