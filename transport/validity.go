package transport

import (
	"crypto/x509"
	"time"
)

// ValidFrom returns when the node's certificate becomes valid.
func (id *Identity) ValidFrom() time.Time { return id.certificate.Leaf.NotBefore }

// ValidAt reports whether the node's certificate is valid at a time.
func (id *Identity) ValidAt(now time.Time) bool {
	return !now.Before(id.ValidFrom()) && !now.After(id.Expires)
}

// A roster is what the mesh knows about its nodes, beyond their certificates.
type roster interface {
	// revoked returns why a certificate is revoked, or "".
	revoked(subject) string
	// member reports whether a certificate has the key of a current member.
	member(*x509.Certificate) bool
}

func (t *Transport) member(cert *x509.Certificate) bool {
	name, err := nameOf(cert)
	return err == nil && t.config.MemberKey != nil && t.config.MemberKey(name.node) == keyOf(cert)
}

// timeToCheck returns the time at which a peer's certificate must be valid. Certificates expire so that the mesh can forget
// removed nodes. A member would get a new one for the same key, so its dates don't matter; and it needs a connection to get it.
func timeToCheck(cert *x509.Certificate, nodes roster) time.Time {
	switch now := time.Now(); {
	case now.After(cert.NotAfter) && nodes.member(cert):
		return cert.NotAfter
	case now.Before(cert.NotBefore) && nodes.member(cert):
		return cert.NotBefore
	default:
		return now
	}
}
