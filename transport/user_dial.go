package transport

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/quic-go/quic-go"
)

// A UserDialer connects a user to one server.
type UserDialer struct {
	Key         ed25519.PrivateKey
	Authorities *x509.CertPool
	// Address is HOST:PORT. Only Node may answer there, with a certificate of at least Generation: the authority also signs the
	// certificates of plain nodes, and has signed those of removed hosts.
	Address    string
	Node       string
	Generation uint64
}

// DeniedError means that a server does not accept a user's credential.
type DeniedError struct{ Reason string }

func (e *DeniedError) Error() string { return e.Reason }

// Dial returns an API stream on a new connection, once the server has accepted the user. Closing it closes the connection.
func (d UserDialer) Dial(ctx context.Context) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*dialTimeout)
	defer cancel()
	conn, err := d.dial(ctx, userALPN, API)
	if err == nil {
		return conn, nil
	}
	if lost, ok := errors.AsType[*lostError](err); ok {
		err = lost.cause
	}
	if closed, ok := errors.AsType[*quic.ApplicationError](err); ok && closed.ErrorCode == codeDenied {
		return nil, &DeniedError{Reason: closed.ErrorMessage}
	}
	return nil, fmt.Errorf("%s at %s: %s", d.Node, d.Address, explain(err))
}

func (d UserDialer) dial(ctx context.Context, protocol string, kind Kind) (net.Conn, error) {
	template := &x509.Certificate{SerialNumber: serialNumber()}
	cert, err := x509.CreateCertificate(rand.Reader, template, template, d.Key.Public(), d.Key)
	if err != nil {
		return nil, err
	}
	addr, err := net.ResolveUDPAddr("udp", d.Address)
	if err != nil {
		return nil, err
	}
	socket, err := net.ListenUDP("udp", nil)
	if err != nil {
		return nil, err
	}
	conn, err := quic.Dial(ctx, struct{ plainSocket }{socket}, addr, &tls.Config{
		MinVersion:         tls.VersionTLS13,
		NextProtos:         []string{protocol},
		Certificates:       []tls.Certificate{{Certificate: [][]byte{cert}, PrivateKey: d.Key}},
		InsecureSkipVerify: true, //nolint:gosec // VerifyConnection does it
		VerifyConnection:   d.verify,
	}, quicConfig(-1))
	if err != nil {
		_ = socket.Close()
		return nil, err
	}
	c := &userConn{session: &session{conn: conn, peer: d.Node}, socket: socket}
	if c.Conn, err = c.session.open(ctx, openingOf(kind)); err == nil {
		err = c.awaitGreeting(ctx)
	}
	if err != nil {
		_ = c.Close()
		return nil, err
	}
	return c, nil
}

func (d UserDialer) verify(state tls.ConnectionState) error {
	cert := state.PeerCertificates[0]
	got, err := nameOf(cert)
	if err != nil {
		return err
	}
	if err := checkTime(got.node, cert, time.Now()); err != nil {
		return err
	}
	switch {
	case checkSignature(cert, d.Authorities, time.Now()) != nil:
		return errors.New("its certificate is from another mesh, or the mesh's CA was rotated after the credential was created")
	case got.node != d.Node:
		return fmt.Errorf("node %s answered instead", got.node)
	case got.generation < d.Generation:
		return errors.New("a removed host with that name answered")
	}
	return nil
}

// plainSocket hides a socket's descriptor from quic-go, which would print a warning that only root can get large buffers.
type plainSocket interface {
	net.PacketConn
	SetReadBuffer(bytes int) error
	SetWriteBuffer(bytes int) error
}

// userConn is a stream that owns its connection and socket.
type userConn struct {
	*Conn
	session *session
	socket  *net.UDPConn
}

func (c *userConn) Close() error {
	c.session.close("done")
	return c.socket.Close()
}
