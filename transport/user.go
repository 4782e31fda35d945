package transport

import (
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"io"
	"net"
	"time"

	"github.com/quic-go/quic-go"

	"github.com/drover-mesh/drover/state"
)

// userALPN is the protocol of people. Each connection carries one API stream. A user's certificate is self-signed and only
// proves possession of a key, so no agent can take it for a node's.
const userALPN = "drover-user/1"

// codeDenied closes a user's connection whose credential is not valid.
const codeDenied = 5

// A UserSession is a connection from someone who has proven to hold a key. It is a [net.Listener] of one stream.
type UserSession struct {
	// Key is the SHA-256 of the public key. Nothing has checked that the mesh knows it.
	Key state.Digest

	session  *session
	accepted bool
}

// HandleUsers sets the function that serves each user's connection. The connection is closed when the function returns, which
// it must do at once for an unknown key.
func (t *Transport) HandleUsers(serve func(*UserSession)) { t.users.Store(&serve) }

func (id *Identity) userTLS() *tls.Config {
	return &tls.Config{
		MinVersion:             tls.VersionTLS13,
		NextProtos:             []string{userALPN},
		Certificates:           []tls.Certificate{id.certificate},
		ClientAuth:             tls.RequireAnyClientCert,
		SessionTicketsDisabled: true,
	}
}

func (t *Transport) acceptUser(conn *quic.Conn) {
	u := &UserSession{session: &session{transport: t, conn: conn}}
	defer u.Close()
	key, ok := conn.ConnectionState().TLS.PeerCertificates[0].PublicKey.(ed25519.PublicKey)
	var err error
	if u.Key, err = KeyDigest(key); !ok || err != nil {
		u.Deny("a user's key must be an Ed25519 key")
	} else if serve := t.users.Load(); serve == nil {
		u.Decline("its agent is starting")
	} else if t.adopt(u.session) {
		(*serve)(u)
	}
}

// Accept returns the session's stream. A second call waits until the session ends, and fails.
func (u *UserSession) Accept() (net.Conn, error) {
	conn := u.session.conn
	if u.accepted {
		<-conn.Context().Done()
		return nil, net.ErrClosed
	}
	u.accepted = true
	ctx, cancel := context.WithTimeout(conn.Context(), headerTimeout)
	defer cancel()
	stream, err := conn.AcceptStream(ctx)
	if err != nil {
		return nil, net.ErrClosed // an HTTP server would retry after a timeout
	}
	var header [headerSize]byte
	_ = stream.SetReadDeadline(time.Now().Add(headerTimeout))
	if _, err := io.ReadFull(stream, header[:]); err != nil || Kind(header[0]) != API {
		return nil, net.ErrClosed
	}
	_ = stream.SetReadDeadline(time.Time{})
	if _, err := stream.Write([]byte{accepted}); err != nil {
		return nil, net.ErrClosed
	}
	return accept(u.session, stream, API), nil
}

// Addr returns this node's UDP address.
func (u *UserSession) Addr() net.Addr { return u.session.conn.LocalAddr() }

// RemoteAddr returns the user's UDP address.
func (u *UserSession) RemoteAddr() net.Addr { return u.session.conn.RemoteAddr() }

// Deny ends the session because the credential is not valid.
func (u *UserSession) Deny(reason string) { _ = u.session.conn.CloseWithError(codeDenied, reason) }

// Decline ends the session because this node can't serve it. Another may.
func (u *UserSession) Decline(reason string) { u.session.close(reason) }

// Close ends the session and its stream.
func (u *UserSession) Close() error {
	u.Decline("it has ended the session")
	return nil
}
