package traversal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"unsafe"

	"golang.org/x/net/ipv6"
	"golang.org/x/sys/unix"
	"golang.zx2c4.com/wireguard/conn"
)

const (
	// maxDatagram and maxSegments limit the packets that one call sends or receives together (udp(7), UDP_SEGMENT).
	maxDatagram = 1<<16 - 1 - 48
	maxSegments = 64
	// readsAtOnce is how many of those one call receives.
	readsAtOnce  = 16
	socketBuffer = 7 << 20
)

// A Socket is a [conn.Bind] for both IP versions. WireGuard's own garbles IPv6 addresses once it has sent to an IPv4 one. The zero
// value is closed.
type Socket struct {
	conn    atomic.Pointer[net.UDPConn]
	buffers sync.Pool // of *[maxDatagram]byte
}

// remote is a [conn.Endpoint]. Replies leave from the local address that its last packet came to, or its NAT would drop them.
type remote struct {
	addr  netip.AddrPort
	local netip.Addr
}

func (remote) ClearSrc()             {} // a send falls back by itself
func (r remote) SrcToString() string { return r.local.String() }
func (r remote) DstToString() string { return r.addr.String() }
func (r remote) DstIP() netip.Addr   { return r.addr.Addr() }
func (r remote) SrcIP() netip.Addr   { return r.local }
func (r remote) DstToBytes() []byte {
	return binary.BigEndian.AppendUint16(r.addr.Addr().AsSlice(), r.addr.Port())
}

func remoteOf(e conn.Endpoint) remote {
	r, _ := e.(remote) // a Socket makes no others
	return r
}

// ParseEndpoint implements [conn.Bind].
func (*Socket) ParseEndpoint(s string) (conn.Endpoint, error) {
	addr, err := netip.ParseAddrPort(s)
	return remote{addr: addr}, err
}

// BatchSize implements [conn.Bind].
func (*Socket) BatchSize() int { return conn.IdealBatchSize }

// SetMark implements [conn.Bind].
func (s *Socket) SetMark(mark uint32) error {
	return setOption(s.conn.Load(), unix.SOL_SOCKET, unix.SO_MARK, int(mark))
}

func setOption(c *net.UDPConn, level, option, value int) error {
	if c == nil {
		return nil
	}
	raw, err := c.SyscallConn()
	if err != nil {
		return err
	}
	return errors.Join(raw.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), level, option, value) }), err)
}

// Open implements [conn.Bind].
func (s *Socket) Open(port uint16) ([]conn.ReceiveFunc, uint16, error) {
	if s.conn.Load() != nil {
		return nil, 0, conn.ErrBindAlreadyOpen
	}
	c, err := net.ListenUDP("udp", &net.UDPAddr{Port: int(port)})
	if err != nil {
		return nil, 0, fmt.Errorf("opening UDP port %d: %w", port, err)
	}
	for _, o := range [][3]int{
		{unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, socketBuffer}, {unix.SOL_SOCKET, unix.SO_SNDBUFFORCE, socketBuffer},
		{unix.SOL_UDP, unix.UDP_GRO, 1}, {unix.SOL_IP, unix.IP_PKTINFO, 1}, {unix.SOL_IPV6, unix.IPV6_RECVPKTINFO, 1},
		{unix.SOL_IP, unix.IP_MTU_DISCOVER, unix.IP_PMTUDISC_DONT}, // as the kernel's WireGuard: a narrow path fragments
	} {
		_ = setOption(c, o[0], o[1], o[2]) // it works without any of them
	}
	s.conn.Store(c)
	r := &reader{conn: ipv6.NewPacketConn(c), messages: make([]ipv6.Message, readsAtOnce)}
	for i := range r.messages {
		r.messages[i] = ipv6.Message{Buffers: [][]byte{make([]byte, 1<<16)}, OOB: make([]byte, 128)}
	}
	local, _ := c.LocalAddr().(*net.UDPAddr)
	return []conn.ReceiveFunc{r.receive}, local.AddrPort().Port(), nil
}

// Close implements [conn.Bind].
func (s *Socket) Close() error {
	if c := s.conn.Swap(nil); c != nil {
		return c.Close()
	}
	return nil
}

// Send implements [conn.Bind].
func (s *Socket) Send(packets [][]byte, to conn.Endpoint) error {
	return s.send(nil, packets, remoteOf(to))
}

// send puts a header before each packet. Neighbours of one size leave in one call.
func (s *Socket) send(header []byte, packets [][]byte, to remote) (err error) {
	c := s.conn.Load()
	if c == nil {
		return net.ErrClosed
	}
	buffer, ok := s.buffers.Get().(*[maxDatagram]byte)
	if !ok {
		buffer = new([maxDatagram]byte)
	}
	defer s.buffers.Put(buffer)
	for len(packets) > 0 {
		run, size := buffer[:0], len(header)+len(packets[0])
		for n := 0; len(packets) > 0 && n < maxSegments && len(run) == n*size; n++ {
			if next := len(header) + len(packets[0]); next > size || n > 0 && len(run)+next > maxDatagram {
				break
			}
			run, packets = append(append(run, header...), packets[0]...), packets[1:]
		}
		if write(c, run, size, to) == nil {
			continue
		}
		for ; len(run) > 0; run = run[min(size, len(run)):] { // the path is too narrow for segments, or the local address is gone
			if one := run[:min(size, len(run))]; write(c, one, size, to) != nil {
				err = write(c, one, size, remote{addr: to.addr})
			}
		}
	}
	return err
}

func write(c *net.UDPConn, run []byte, size int, to remote) error {
	var control []byte
	if to.local.Is4() {
		control = unix.PktInfo4(&unix.Inet4Pktinfo{Spec_dst: to.local.As4()})
	} else if to.local.Is6() {
		control = unix.PktInfo6(&unix.Inet6Pktinfo{Addr: to.local.As16()})
	}
	if len(run) > size {
		segment := make([]byte, unix.CmsgSpace(2))
		header := (*unix.Cmsghdr)(unsafe.Pointer(&segment[0]))
		header.Level, header.Type = unix.SOL_UDP, unix.UDP_SEGMENT
		header.SetLen(unix.CmsgLen(2))
		binary.NativeEndian.PutUint16(segment[unix.CmsgLen(0):], uint16(size))
		control = append(control, segment...)
	}
	_, _, err := c.WriteMsgUDPAddrPort(run, control, to.addr)
	return err
}

// reader splits what the kernel has joined.
type reader struct {
	conn     *ipv6.PacketConn
	messages []ipv6.Message
	unread   []ipv6.Message

	rest []byte // of the present message
	size int
	from conn.Endpoint
}

func (r *reader) receive(packets [][]byte, sizes []int, sources []conn.Endpoint) (n int, _ error) {
	for n < len(packets) {
		switch {
		case len(r.rest) > 0:
			packet := r.rest[:min(r.size, len(r.rest))]
			if r.rest = r.rest[len(packet):]; len(packet) <= len(packets[n]) {
				sizes[n], sources[n] = copy(packets[n], packet), r.from
				n++
			}
		case len(r.unread) > 0:
			r.begin(r.unread[0])
			r.unread = r.unread[1:]
		case n > 0:
			return n, nil
		default:
			count, err := r.conn.ReadBatch(r.messages, 0)
			if err != nil {
				return 0, err
			}
			r.unread = r.messages[:count]
		}
	}
	return n, nil
}

func (r *reader) begin(m ipv6.Message) {
	var from remote
	if udp, ok := m.Addr.(*net.UDPAddr); ok {
		from.addr = netip.AddrPortFrom(udp.AddrPort().Addr().Unmap(), udp.AddrPort().Port())
	}
	r.rest, r.size = m.Buffers[0][:m.N], m.N
	for control := m.OOB[:m.NN]; len(control) > 0; {
		h, body, rest, err := unix.ParseOneSocketControlMessage(control)
		switch control = rest; {
		case err != nil:
			control = nil
		case h.Level == unix.SOL_UDP && h.Type == unix.UDP_GRO && len(body) >= 4:
			r.size = max(1, int(binary.NativeEndian.Uint32(body)))
		case h.Level == unix.SOL_IP && h.Type == unix.IP_PKTINFO && len(body) >= unix.SizeofInet4Pktinfo:
			from.local = netip.AddrFrom4([4]byte(body[8:]))
		case h.Level == unix.SOL_IPV6 && h.Type == unix.IPV6_PKTINFO && len(body) >= 16:
			from.local = netip.AddrFrom16([16]byte(body)).Unmap()
		}
	}
	r.from = from
}
