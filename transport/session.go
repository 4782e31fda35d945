package transport

import (
	"context"
	"errors"
	"io"
	"net"
	"sync/atomic"
	"time"

	"github.com/quic-go/quic-go"
)

const (
	// lingers is how many heartbeats a retired connection outlives its last stream, for what is still on its way.
	lingers = 3
	// spares is for how many heartbeats a connection that only flows need waits for the next one.
	spares = 30
	// rests is the same for the others. Nodes that once had something to say to each other would else send heartbeats for ever: in a large
	// mesh each to all others.
	rests = 120
)

// headerTimeout is how long a new stream may take to say its kind.
const headerTimeout = 5 * time.Second

// headerSize is the length of a stream's header: its kind, the id of a wide stream, and zeros, which are not looked at. Together with
// the rest of a packet it is more than the 42 bytes (quic-go's protocol.MinStatelessResetSize) up to which
// a restarted agent doesn't say that it knows nothing of the connection; so is the payload of a heartbeat.
const headerSize = 16

// session is one QUIC connection with an authenticated peer.
type session struct {
	transport *Transport
	conn      *quic.Conn
	peer      string  // "" is a stranger, see acceptStranger
	subject   subject // of the peer's certificate
	waits     int64   // for so many heartbeats without a stream, then it is retired; 0: never, the other end does that

	broken          atomic.Bool // a stream said so, which can be a moment before the connection's context does
	retired         atomic.Bool // takes no new streams, and is closed when its last one is
	streams         atomic.Int64
	unused          atomic.Int64 // heartbeats since it last had a stream
	payloadSent     atomic.Int64
	payloadReceived atomic.Int64
	warmRate        atomic.Uint64             // bytes a second that were under way then
	warmWindow      atomic.Uint64             // the congestion window, in bytes, that filled the path when Warm was done; 0: never
	warmed          atomic.Pointer[time.Time] // when the peer last did that; nil: never
	lastHeard       atomic.Pointer[time.Time] // when anything last arrived, at most a heartbeat too late; nil: never
}

// alive tells whether new streams may be opened.
func (s *session) alive() bool {
	return s.conn.Context().Err() == nil && !s.broken.Load() && !s.retired.Load()
}

// close returns once the peer has been told.
func (s *session) close(reason string) {
	_ = s.conn.CloseWithError(codeClosed, reason) // its error is that the connection was closed already
}

func (s *session) heard() {
	now := time.Now()
	s.lastHeard.Store(&now)
}

// heardWithin tells whether anything arrived in the last d, by the monotonic clock, give or take a heartbeat.
func (s *session) heardWithin(d time.Duration) bool {
	last := s.lastHeard.Load()
	return last != nil && time.Since(*last) < d
}

// beat sends heartbeats until the connection ends. They are datagrams (RFC 9221), which the peer
// acknowledges and drops. quic-go's own keep-alive is a packet too small to be answered with a stateless
// reset, and doesn't tell whether the peer was heard.
func (s *session) beat() {
	tick := time.NewTicker(heartbeat)
	defer tick.Stop()
	received := s.conn.ConnectionStats().PacketsReceived
	for {
		select {
		case <-tick.C:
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
		case unused > lingers && s.retired.Load():
			s.close("it is not needed any more")
			return
		case s.waits > 0 && unused > s.waits:
			s.retired.Store(true)
			s.unused.Store(0)
		}
		_ = s.conn.SendDatagram(make([]byte, headerSize)) // its error is that the connection has ended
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
		s.warmed.Store(new(time.Now()))
		if _, err := stream.Write([]byte{accepted}); err == nil {
			swallow(stream)
		}
		return
	}
	id := flowID(header[1:])
	if Kind(header[0]) == flow {
		_, _ = stream.Write([]byte{accepted}) // who joins needs no answer, but as a sign of life
		s.transport.wide.join(s.transport.ctx, wideID{s.peer, id}, accept(s, stream, flow))
		return
	}
	l := s.transport.listening(Kind(header[0]))
	if l == nil {
		refuse(codeUnknownKind)
		return
	}
	c := accept(s, stream, Kind(header[0]))
	if c.kind == Wide {
		s.transport.wide.begin(c, id)
	}
	// A peer that has said all and closed the stream reads no answer any more; what it said is served all the same.
	var unwanted *quic.StreamError
	if _, err := stream.Write([]byte{accepted}); err != nil && !errors.As(err, &unwanted) {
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
	if o.kind == Wide {
		s.transport.wide.begin(c, o.id)
	}
	return c, nil
}

// perPacket is what UDP and IP add to each of the session's packets.
func (s *session) perPacket() uint64 {
	if addr, ok := s.conn.RemoteAddr().(*net.UDPAddr); ok && addr.IP.To4() == nil {
		return perPacketIPv6
	}
	return perPacketIPv4
}
