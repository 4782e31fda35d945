package state

import (
	"net/netip"
	"time"

	"github.com/drover-mesh/drover/state/internal/table"
)

// RevokedFor is how long the mesh remembers that a removed node's certificates are revoked. No certificate is valid for that
// long.
const RevokedFor = 100 * 24 * time.Hour

// An Enrolment records which generation of a node's certificates is valid. Each host that joins gets the next generation of its
// name. That revokes all certificates of a removed or replaced host without a revocation list.
//
// Identities that were issued offline, without joining, have generation 0. They get an enrolment only when they are removed.
type Enrolment struct {
	Node       string `json:"node"`
	Generation uint64 `json:"generation"`
	// Key is the SHA-256 of the node's public key, empty in generation 0.
	Key Digest `json:"key,omitempty"`
	// Server means that the node was admitted as a server.
	Server bool `json:"server,omitempty"`
	// Token is the ID of the token that admitted it.
	Token string `json:"token,omitempty"`
	// Cluster is the Kubernetes cluster that the node must belong to, or "" if it may be any kind of node.
	Cluster string `json:"cluster,omitempty"`
	// Address is the node's address in [Network.NodeCIDR], if it was given one.
	Address netip.Addr `json:"address,omitzero"`
	// Removed means that the node was removed from the mesh. RemovedAt is the proposer's time.
	Removed   bool      `json:"removed,omitempty"`
	RemovedAt time.Time `json:"removedAt,omitzero"`
}

// Revoked returns why the node's certificates of this generation are revoked, or "".
func (e Enrolment) Revoked(generation uint64) (reason string) {
	switch {
	case generation > e.Generation:
		return ""
	case e.Removed:
		return "the node was removed from the mesh"
	case generation < e.Generation:
		return "another host has joined under that name since"
	}
	return ""
}

// prunable reports whether all certificates of a removed node have expired.
func (e Enrolment) prunable(now time.Time) bool {
	return e.Removed && !e.RemovedAt.IsZero() && e.RemovedAt.Add(RevokedFor).Before(now)
}

// enrolled returns a successful result with the node's enrolment.
func (m *Machine) enrolled(node string) Result {
	r := Result{OK: true}
	if e, ok := table.Get(m.t.enrolments, node); ok {
		r.Enrolment = &e
	}
	return r
}

// revokeNode revokes a removed node's certificates, its gossip key, and the tokens and users that it could come back with.
func (m *Machine) revokeNode(node string, at time.Time) {
	e, enrolled := table.Get(m.t.enrolments, node)
	if !table.Has(m.t.nodes, node) && !enrolled || e.Removed {
		return
	}
	m.revokeUsers(func(u User) bool { return u.ByNode == node }, "node "+node+", which created it, was removed")
	e.Node, e.Removed, e.RemovedAt = node, true, canonicalTime(at)
	m.putEnrolment(e)
	m.rotateWithout(node)
	m.revokeMadeBy(func(by Maker) bool { return by.Node == node }, "node "+node+", which made it, was removed")
	for _, t := range table.All(m.t.tokens) {
		if t.Left() > 0 && t.usedBy(node, e.Key) {
			m.revoke(t, "node "+node+", which joined with it, was removed")
		}
	}
}

// canonicalTime drops the time zone and the monotonic reading, because every server must store the same value.
func canonicalTime(t time.Time) time.Time { return t.Round(0).UTC() }

// encodable reports whether JSON can encode t.
func encodable(t time.Time) bool {
	year := t.UTC().Year()
	return year >= 0 && year <= 9999
}
