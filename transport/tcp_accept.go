package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"syscall"
	"time"
)

const (
	// maxTCPHandshakes limits the connections whose peer has not proved anything yet.
	maxTCPHandshakes = 64
	// tcpIdleLimit is how long an accepted connection may wait for a flow. The dialler closes it sooner.
	tcpIdleLimit = 2 * tcpIdleBeats * heartbeat
	// unwanted is the response to a flow whose stream is not open: ASCII NAK.
	unwanted = 0x15
)

var errUnwanted = errors.New("a flow belongs to no open stream")

// listenTCP accepts flows of wide streams on the TCP port with the number of the UDP port. The transport also works without it.
func (t *Transport) listenTCP(addr string, limiter *handshakeLimiter) {
	config := net.ListenConfig{Control: func(network, addr string, socket syscall.RawConn) error {
		return errors.Join(tuneReceiver(network, addr, socket), t.config.sharePort(network, addr, socket))
	}}
	config.SetMultipathTCP(false)
	l, err := config.Listen(t.ctx, "tcp", addr)
	if err != nil {
		t.config.Log.Warn("could not listen on TCP, so transfers to this node are slow on links that lose packets", "err", err)
		return
	}
	t.wg.Go(func() {
		<-t.ctx.Done()
		_ = l.Close()
	})
	t.wg.Go(func() { t.acceptTCP(l, limiter) })
}

func (t *Transport) acceptTCP(l net.Listener, limiter *handshakeLimiter) {
	handshakes := make(chan struct{}, maxTCPHandshakes)
	for {
		conn, err := l.Accept()
		switch {
		case errors.Is(err, net.ErrClosed):
			return
		case err != nil: // out of file descriptors, for example
			time.Sleep(heartbeat / 10)
		case len(handshakes) == cap(handshakes) || !limiter.allow(conn.RemoteAddr().(*net.TCPAddr).AddrPort().Addr()):
			_ = conn.Close()
		default:
			handshakes <- struct{}{}
			t.wg.Go(func() { t.serveTCP(conn, func() { <-handshakes }) })
		}
	}
}

// serveTCP joins the flows of a connection to their streams. Those were opened and authorized on QUIC.
func (t *Transport) serveTCP(socket net.Conn, handshakeEnded func()) {
	defer socket.Close()
	defer context.AfterFunc(t.ctx, func() { _ = socket.Close() })()
	conn := tls.Server(socket, t.identity.Load().tlsConfig("", t))
	ctx, cancel := context.WithTimeout(t.ctx, dialTimeout)
	defer cancel()
	err := conn.HandshakeContext(ctx)
	handshakeEnded()
	var peer subject
	if err == nil {
		peer, err = nameOf(conn.ConnectionState().PeerCertificates[0])
	}
	for err == nil && t.revoked(peer) == "" {
		err = t.receiveFlow(conn, peer)
	}
	t.config.Log.Debug("a TCP connection ended", "from", socket.RemoteAddr(), "err", err)
}

// receiveFlow reads one flow: the ID of its stream, segments, and an empty segment. Then it responds.
func (t *Transport) receiveFlow(conn *tls.Conn, peer subject) error {
	var id flowID
	if err := conn.SetDeadline(time.Now().Add(tcpIdleLimit)); err != nil {
		return err
	}
	if _, err := io.ReadFull(conn, id[:]); err != nil {
		return err
	}
	g := t.wide.await(t.ctx, wideID{peer.node, id})
	if g == nil || g.main.session.subject != peer {
		if _, err := conn.Write([]byte{unwanted}); err == nil {
			_, _ = io.Copy(io.Discard, conn) // a reset could overtake the response, so the sender closes
		}
		return errUnwanted
	}
	defer context.AfterFunc(g.main.session.conn.Context(), func() { _ = conn.NetConn().Close() })()
	if err := errors.Join(conn.SetDeadline(time.Time{}), g.followTCP(conn)); err != nil {
		return err
	}
	_, err := conn.Write([]byte{accepted})
	return err
}

// followTCP reads a flow to its end, also if the stream is closed before, so that the connection can carry another.
func (g *gather) followTCP(conn io.Reader) error {
	read, buffer := make(chan struct{}, 1), make([]byte, segmentSize)
	for {
		s, err := nextSegment(conn, buffer)
		if err != nil {
			g.abort(&lostError{peer: g.main.Peer(), cause: err})
			return err
		}
		if len(s.content) == 0 {
			return nil
		}
		g.main.session.path.wireReceived.Add(int64(len(s.content)))
		if s.read = read; !g.deliver(s) {
			buffer = make([]byte, segmentSize) // Read may still use the old one
		}
	}
}
