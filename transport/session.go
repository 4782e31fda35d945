package transport

import (
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/quic-go/quic-go"
)

const (
	// lingerBeats is how many heartbeats a retired connection stays open after its last stream, for data still in flight.
	lingerBeats = 3
	// flowIdleBeats is after how many idle heartbeats a connection that carries only extra flows is retired.
	flowIdleBeats = 30
	// rests is the same limit for other connections. Without it, nodes that once talked would exchange heartbeats for ever, and
	// in a large mesh every node would send them to all others.
	rests = 120
)

// headerTimeout is how long a new stream may take to send its header.
const headerTimeout = 5 * time.Second

// headerSize is the length of a stream's header: its kind, the ID of a wide stream, and ignored zeros. A restarted agent sends
// a stateless reset only for packets of more than 42 bytes (quic-go's protocol.MinStatelessResetSize). The header makes its
// packet larger than that. A heartbeat's payload has the same size for the same reason.
const headerSize = 16

// session is one QUIC connection with an authenticated peer.
type session struct {
	transport *Transport
	conn      *quic.Conn
	peer      string  // "" for a joining host, see acceptJoiner
	subject   subject // from the peer's certificate
	waits     int64   // idle heartbeats before it is retired; 0: never, the other end retires it
	lane      int     // of a connection that this node has dialled
	path      *path
	losses    lossDetector
	beatNow   chan struct{} // asks for a heartbeat out of turn

	broken          atomic.Bool // a stream has failed, which can happen just before the connection's context ends
	retired         atomic.Bool // takes no new streams, and closes after its last one
	streams         atomic.Int64
	unused          atomic.Int64 // heartbeats since it last had a stream
	payloadSent     atomic.Int64
	payloadReceived atomic.Int64
	warmRate        atomic.Uint64             // bytes per second, as measured by Warm
	warmWindow      atomic.Uint64             // the congestion window, in bytes, that filled the path when Warm was done; 0: never
	warmed          atomic.Pointer[time.Time] // when the peer last warmed the connection; nil: never
	busy            period                    // stream data stands in for heartbeats
	lastHeard       atomic.Pointer[time.Time] // when a packet last arrived, up to a heartbeat late; nil: never
}

// alive reports whether new streams may be opened.
func (s *session) alive() bool {
	return s.conn.Context().Err() == nil && !s.broken.Load() && !s.retired.Load()
}

// close closes the connection and returns once the peer has been notified.
func (s *session) close(reason string) {
	_ = s.conn.CloseWithError(codeClosed, reason) // it fails only if the connection is already closed
}

func (s *session) heard() {
	now := time.Now()
	s.lastHeard.Store(&now)
}

// heardWithin reports whether a packet arrived in the last d. It uses the monotonic clock and is accurate to one heartbeat.
func (s *session) heardWithin(d time.Duration) bool {
	last := s.lastHeard.Load()
	return last != nil && time.Since(*last) < d
}

// beat sends heartbeats until the connection ends. They are datagrams (RFC 9221), which the peer acknowledges.
// quic-go's own keep-alive is too small to trigger a stateless reset, and does not report whether the peer responded.
func (s *session) beat() {
	tick := time.NewTicker(heartbeat)
	defer tick.Stop()
	received := s.conn.ConnectionStats().PacketsReceived
	for {
		select {
		case <-tick.C:
		case <-s.beatNow:
			s.sendHeartbeat()
			continue
		case <-s.conn.Context().Done():
			return
		}
		if now := s.conn.ConnectionStats().PacketsReceived; now != received {
			received = now
			s.heard()
		}
		if s.unused.Add(1); s.streams.Load() > 0 {
			s.unused.Store(0)
		}
		switch unused := s.unused.Load(); {
		case unused > lingerBeats && s.retired.Load():
			s.close("it is not needed any more")
			return
		case s.waits > 0 && unused > s.waits:
			s.retired.Store(true)
			s.unused.Store(0)
		}
		if left := s.busy.left(); left > 0 && !s.path.copying.active() {
			tick.Reset(left)
			continue
		}
		tick.Reset(heartbeat)
		s.sendHeartbeat()
	}
}

// carried postpones the next heartbeat of a connection that has just read or written as much on a follower's stream. Those streams
// have beats of their own, and are all that an idle plain node has open.
func (s *session) carried(kind Kind, bytes int) {
	if kind == Follow && bytes >= headerSize {
		s.busy.set(heartbeat)
	}
}

func (s *session) acceptStreams() {
	for {
		stream, err := s.conn.AcceptStream(s.transport.ctx)
		if err != nil {
			return
		}
		s.transport.wg.Go(func() { s.acceptStream(stream) })
	}
}

// acceptStream reads the kind of a stream and hands it to its listener.
func (s *session) acceptStream(stream *quic.Stream) {
	refuse := func(code quic.StreamErrorCode) {
		stream.CancelRead(code)
		stream.CancelWrite(code)
	}
	var header [headerSize]byte
	_ = stream.SetReadDeadline(time.Now().Add(headerTimeout))
	if _, err := io.ReadFull(stream, header[:]); err != nil {
		refuse(codeNoHeader)
		return
	}
	_ = stream.SetReadDeadline(time.Time{})
	s.heard()
	if s.peer == "" && Kind(header[0]) != Enrol {
		refuse(codeUnknownKind)
		return
	}
	if Kind(header[0]) == padding {
		s.unused.Store(0)
		if header[1] != urgentLane { // that connection must stay free of large transfers
			s.warmed.Store(new(time.Now()))
		}
		if _, err := stream.Write([]byte{accepted}); err == nil {
			swallow(stream)
		}
		return
	}
	id := flowID(header[1:])
	if Kind(header[0]) == flow {
		_, _ = stream.Write([]byte{accepted}) // the opener uses the response only as a sign of life
		s.transport.wide.join(s.transport.ctx, wideID{s.peer, id}, accept(s, stream, flow))
		return
	}
	if Kind(header[0]) == widePadding {
		s.swallowWide(stream, id)
		return
	}
	l := s.transport.listening(Kind(header[0]) &^ large)
	if admit := s.transport.config.Admit; l == nil || admit != nil && admit(s.peer, l.kind) != nil {
		refuse(codeUnknownKind)
		return
	}
	c := accept(s, stream, Kind(header[0]))
	if c.kind.wide() {
		s.transport.wide.begin(c, id)
	}
	// A peer that has written everything and closed the stream no longer reads the response. Its stream is still served.
	var unread *quic.StreamError
	if _, err := stream.Write([]byte{accepted}); err != nil && !errors.As(err, &unread) {
		c.Reset(codeNoHeader)
	} else if !l.offer(c) {
		c.Reset(codeBusy)
	}
}

// open opens a stream and sends its kind. The peer's answer is read by the Conn.
func (s *session) open(ctx context.Context, o opening) (*Conn, error) {
	stream, err := s.conn.OpenStreamSync(ctx)
	if err != nil {
		return nil, err
	}
	header := [headerSize]byte{byte(o.kind)}
	copy(header[1:], o.id[:])
	if _, err := stream.Write(header[:]); err != nil {
		return nil, err
	}
	c := newConn(s, stream, o.kind)
	if o.kind.wide() {
		s.transport.wide.begin(c, o.id)
	}
	return c, nil
}

func (s *session) remote() netip.AddrPort {
	return unmapped(s.conn.RemoteAddr().(*net.UDPAddr).AddrPort())
}

// perPacket is what UDP and IP add to each of the session's packets.
func (s *session) perPacket() uint64 {
	if addr, ok := s.conn.RemoteAddr().(*net.UDPAddr); ok && addr.IP.To4() == nil {
		return perPacketIPv6
	}
	return perPacketIPv4
}
