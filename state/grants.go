package state

import (
	"slices"
	"time"
)

// Grants is the leader's record of leases. It decides which nodes may get a lease and which are lost. It is not safe for
// concurrent use. The zero Grants is that of a server that doesn't lead: it grants nothing and declares no node lost.
//
// All times come from the leader's clock, which must not run fast by more than the allowed drift. A clock that stops during
// suspend is safe, because the leader then only waits longer.
type Grants struct {
	term     uint64 // 0 if this server doesn't lead
	lease    time.Duration
	earlier  time.Duration // the longest lease of an earlier term
	elected  time.Time
	renewed  map[string]time.Time // when the latest granted request arrived
	expected map[string]time.Time // since when the node has needed a lease
	lost     map[string]bool
}

// Begin starts a leader term whose [Reign] has been applied. The leader was elected no later than elected. It assumes that the
// previous leader granted every node the longest known lease at that moment.
func (g *Grants) Begin(r Reign, longest time.Duration, elected time.Time) {
	*g = Grants{
		term: r.Term, lease: r.Lease, earlier: max(longest, r.Lease), elected: elected,
		renewed: map[string]time.Time{}, expected: map[string]time.Time{}, lost: map[string]bool{},
	}
}

// End ends the leader term.
func (g *Grants) End() { *g = Grants{} }

// Term returns the current leader term, or 0.
func (g *Grants) Term() uint64 { return g.term }

// Renew grants a node a lease in the given term. It returns false if the term is over or the node was declared lost. received is
// when the request arrived, which is after the lease began. The leader must first confirm that it still led after received.
func (g *Grants) Renew(node string, term uint64, received time.Time) bool {
	if g.term == 0 || g.term != term || g.lost[node] {
		return false
	}
	if received.After(g.renewed[node]) {
		g.renewed[node] = received
	}
	return true
}

// Late returns the holders whose last lease has certainly expired, and whose pods are therefore fenced. A new holder first gets
// time to request a lease. holders must be complete, see [View.LeaseHolders].
func (g *Grants) Late(holders []string, now time.Time) []string {
	if g.term == 0 {
		return nil
	}
	for node := range g.expected {
		if !slices.Contains(holders, node) {
			delete(g.expected, node)
		}
	}
	var late []string
	for _, node := range holders {
		if _, known := g.expected[node]; !known {
			g.expected[node] = now
		}
		if g.lost[node] || !now.Before(g.fencedAt(node)) {
			late = append(late, node)
		}
	}
	return late
}

// Fresh reports whether every holder has renewed on schedule, which is every third of the lease.
func (g *Grants) Fresh(holders []string, now time.Time) bool {
	return !slices.ContainsFunc(holders, func(node string) bool { return now.Sub(g.renewed[node]) > g.lease*2/3 })
}

// fencedAt returns when the node's pods are certain to be fenced.
func (g *Grants) fencedAt(node string) time.Time {
	end := g.elected.Add(TakeOverAfter(g.earlier))
	for _, at := range []time.Time{g.renewed[node], g.expected[node]} {
		if last := at.Add(TakeOverAfter(g.lease)); last.After(end) {
			end = last
		}
	}
	return end
}

// GiveUp declares the late holders lost: they get no lease until they are readmitted. It returns them, including those declared
// lost earlier.
func (g *Grants) GiveUp(holders []string, now time.Time) []string {
	late := g.Late(holders, now)
	for _, node := range late {
		g.lost[node] = true
	}
	return late
}

// Readmit lets nodes get leases again. Call it only after every command that reassigned their pods in this term has a result, so
// that the next lease's index comes after those commands.
func (g *Grants) Readmit(term uint64, nodes []string) {
	if g.term != term {
		return
	}
	for _, node := range nodes {
		delete(g.lost, node)
	}
}

// Settled reports whether all leases of earlier terms have expired.
func (g *Grants) Settled(now time.Time) bool {
	return g.term != 0 && !now.Before(g.elected.Add(TakeOverAfter(g.earlier)))
}
