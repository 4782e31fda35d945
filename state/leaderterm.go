package state

import (
	"fmt"
	"time"
)

// A Reign records a leader term. Each new leader commits one before it grants a lease or declares a node lost. From then on,
// failover commands of earlier terms are refused, see [Failover]. It is idempotent.
//
// Terms only grow. A leader uses the Raft term, or the latest recorded term plus one if that is higher, because Raft terms may
// restart in a mesh that was recovered from a snapshot.
type Reign struct {
	// Server is the leader.
	Server string `json:"server"`
	// Term is the number of the leader term.
	Term uint64 `json:"term"`
	// Lease is the duration of the leases that the leader grants. 0 means [DefaultLease].
	Lease time.Duration `json:"lease,omitempty"`
	// Settled reports, for the current term, that all leases of earlier terms have expired.
	Settled bool `json:"settled,omitempty"`
}

// Kind implements [Command].
func (Reign) Kind() Kind { return KindReign }

func (c Reign) apply(m *Machine) Result {
	if c.Lease == 0 {
		c.Lease = DefaultLease
	}
	now := m.t.reign
	switch reason := checkName("name of the server that leads", c.Server); {
	case reason != "":
		return refused("%s", reason)
	case c.Term == 0:
		return refused("a reign has a term")
	case CheckLease(c.Lease) != nil:
		return refused("%v", CheckLease(c.Lease))
	case now.Server == c.Server && now.Term == c.Term && now.Lease == c.Lease:
		if c.Settled {
			m.t.reign.Settled, m.t.longestLease = true, c.Lease
		}
		return Result{OK: true}
	case c.Term <= now.Term:
		return refused("the reign of %s in term %d is over: that of %s in term %d has come", c.Server, c.Term, now.Server, now.Term)
	case c.Settled:
		return refused("no reign begins settled")
	}
	m.t.reign, m.t.longestLease = c, max(m.t.longestLease, c.Lease)
	return Result{OK: true}
}

// checkTerm returns why a command of that term is not from the current leader, or "".
func (m *Machine) checkTerm(term uint64) (reason string) {
	if now := m.t.reign; term == 0 || term != now.Term {
		return fmt.Sprintf("it was decided in term %d, and the mesh is led in term %d", term, now.Term)
	}
	return ""
}

// Reign returns the latest leader term, or the zero Reign.
func (v View) Reign() Reign { return v.t.reign }

// LongestLease returns the longest lease that any node may still hold, from the current term or an earlier one.
func (v View) LongestLease() time.Duration { return v.t.longestLease }
