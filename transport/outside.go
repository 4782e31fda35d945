package transport

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"syscall"

	"github.com/quic-go/quic-go"
	"golang.org/x/sys/unix"
)

// sharePort lets the socket for all addresses have the same port as the one for Config.Addr, which gets its own packets first.
func (c Config) sharePort(_, _ string, socket syscall.RawConn) (err error) {
	if !c.Outside {
		return nil
	}
	controlErr := socket.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_REUSEPORT, 1) })
	return errors.Join(controlErr, err)
}

func (c Config) listenUDP(addr string) (*net.UDPConn, error) {
	socket, err := (&net.ListenConfig{Control: c.sharePort}).ListenPacket(context.Background(), "udp", addr)
	if err != nil {
		return nil, fmt.Errorf("opening the QUIC socket: %w", err)
	}
	return socket.(*net.UDPConn), nil //nolint:forcetypeassert // for the network udp
}

// listenOutside accepts connections on all other addresses of the host, with the limits of the main socket.
func (t *Transport) listenOutside() error {
	addr := fmt.Sprint(":", t.Addr().Port())
	socket, err := t.config.listenUDP(addr)
	if err != nil {
		return err
	}
	_ = growBuffers(socket) // Listen has warned
	outside := &quic.Transport{
		Conn: socket, ConnectionIDLength: connectionIDLength, VerifySourceAddress: t.quic.VerifySourceAddress, ConnContext: t.quic.ConnContext,
	}
	t.closeOutside = func() error { return errors.Join(outside.Close(), socket.Close()) }
	server, err := outside.Listen(t.serverTLS(), quicConfig(maxStreams))
	if err != nil {
		return fmt.Errorf("listening for QUIC: %w", err)
	}
	t.wg.Go(func() { t.acceptConnections(server) })
	t.listenTCP(addr, newHandshakeLimiter()) // it shows a joining host that only UDP is blocked
	return nil
}

// ownSocket is for one short exchange, from any address of the host.
func ownSocket() (_ *quic.Transport, release func(), _ error) {
	socket, err := net.ListenUDP("udp", nil)
	if err != nil {
		return nil, nil, err
	}
	_ = growBuffers(socket) // only a few kilobytes are exchanged
	own := &quic.Transport{Conn: socket}
	return own, func() { _ = errors.Join(own.Close(), socket.Close()) }, nil
}

// DialOutside opens a stream to whichever node is at an address, and calls use with it. It has a socket of its own, so it needs no
// tunnel.
func (t *Transport) DialOutside(ctx context.Context, addr netip.AddrPort, kind Kind, use func(*Conn) error) error {
	own, release, err := ownSocket()
	if err != nil {
		return err
	}
	defer release()
	conn, err := own.Dial(ctx, net.UDPAddrFromAddrPort(addr), t.identity.Load().tlsConfig("", t), quicConfig(-1))
	if err != nil {
		return errors.New(explain(err))
	}
	defer func() { _ = conn.CloseWithError(codeClosed, "done") }()
	defer context.AfterFunc(ctx, func() { _ = conn.CloseWithError(codeClosed, "no answer in time") })()
	name, err := nameOf(conn.ConnectionState().TLS.PeerCertificates[0])
	if err != nil {
		return err
	}
	stream, err := (&session{conn: conn, peer: name.node, subject: name}).open(ctx, openingOf(kind))
	if err != nil {
		return errors.New(explain(err))
	}
	return use(stream)
}
