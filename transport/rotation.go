package transport

import (
	"context"
	"crypto/x509"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/drover-mesh/drover/state"
)

// UpdateIdentity calls [Transport.SetIdentity] with what change makes of the current identity. It runs one change at a time.
func (t *Transport) UpdateIdentity(change func(*Identity) (*Identity, error)) error {
	t.updating.Lock()
	defer t.updating.Unlock()
	id, err := change(t.Identity())
	if err != nil {
		return err
	}
	return t.SetIdentity(id)
}

// certificate returns the certificate of the other node. The session must not be a joining host's.
func (s *session) certificate() *x509.Certificate {
	return s.conn.ConnectionState().TLS.PeerCertificates[0]
}

// PeerKey returns the digest of the other node's public key, or "" for a joining host.
func (c *Conn) PeerKey() state.Digest {
	if c.Peer() == "" {
		return ""
	}
	return keyOf(c.session.certificate())
}

// CloseUntrusted closes the connections whose certificates would now be refused. It spares peers with the key that nodeKey
// returns for their name, so that retiring a CA interrupts no move.
func (t *Transport) CloseUntrusted(nodeKey func(node string) state.Digest) {
	t.mu.Lock()
	sessions := slices.Collect(maps.Keys(t.sessions))
	t.mu.Unlock()
	for _, s := range sessions {
		if s.peer == "" || keyOf(s.certificate()) == nodeKey(s.peer) {
			continue
		}
		if _, err := t.Identity().check(s.certificate(), time.Now()); err != nil {
			t.config.Log.Warn("closing a connection", "peer", s.peer, "reason", err)
			s.close("its certificate is no longer trusted there")
		}
	}
}

// AskKeys asks the node at an address for the shared keys of a purpose. It needs no gossip, and takes at most ten seconds. An
// empty node name accepts any node of the mesh.
func (t *Transport) AskKeys(ctx context.Context, at Place, p state.KeyPurpose) (EnrolAnswer, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*dialTimeout)
	defer cancel()
	s, err := t.connectTo(ctx, route{at.Node, controlLane}, at.Addr)
	if err != nil {
		return EnrolAnswer{}, errors.New(explain(err))
	}
	defer s.close("it has its answer")
	conn, err := s.open(ctx, openingOf(Enrol))
	if err != nil {
		return EnrolAnswer{}, err
	}
	defer conn.Reset(codeClosed)
	defer context.AfterFunc(ctx, func() { conn.Reset(codeClosed) })()
	if err := (EnrolRequest{Node: t.Node(), Keys: p}).Write(conn); err != nil {
		return EnrolAnswer{}, err
	}
	answer, err := ReadEnrolAnswer(conn)
	if err == nil && answer.Refusal != nil {
		err = errors.New(answer.Refusal.Why)
	}
	answer.Keys = slices.DeleteFunc(answer.Keys, func(k SharedKey) bool { return k.Purpose != p })
	return answer, err
}
