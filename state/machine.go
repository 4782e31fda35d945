package state

import (
	"fmt"
	"net/netip"
	"time"
)

// A Machine decides placement. It is deterministic, and not safe for concurrent use; the views that it
// gives are.
type Machine struct {
	t tables
	// seen finds the outcomes in t by the ID of their proposal.
	seen map[string]outcome
}

// tables is the whole state. A copy of it is a consistent view: records are never modified in place, each table is copy-on-write,
// and the slices are only appended to and cut at the front.
type tables struct {
	index        uint64
	podCIDR      netip.Prefix
	podCIDR6     netip.Prefix // the zero Prefix: pods have no IPv6
	backend      Backend      // "" is VXLAN, as in snapshots of the time when there was no other
	meshID       string
	level        FeatureLevel
	reign        Reign
	longestLease time.Duration
	nodes        table[string, Node]
	pods         table[string, Pod]
	migrations   table[string, Migration]
	volumes      table[string, Volume]
	tokens       table[string, Token]
	enrolments   table[string, Enrolment]
	finished     []string  // IDs of finished migrations, oldest first
	outcomes     []outcome // of the latest proposals, oldest first
	indexes
}

// New returns a machine that knows nothing.
func New() *Machine { return &Machine{seen: map[string]outcome{}} }

// Apply carries a command out, or refuses it and changes nothing.
func (m *Machine) Apply(c Command) Result {
	m.t.index++
	if r := m.View().Gate(c); !r.OK {
		return r
	}
	return c.apply(m)
}

// View returns the current state, in constant time. Later commands don't change it.
func (m *Machine) View() View { return View{t: m.t} }

// won answers a command about a pod and a migration, either of which may be "".
func (m *Machine) won(pod, migration string) Result {
	r := Result{OK: true}
	if p, ok := m.t.pods.get(pod); ok {
		r.Pod = &p
	}
	if g, ok := m.t.migrations.get(migration); ok {
		r.Migration = &g
	}
	return r
}

// lost refuses a command about a pod and a migration, either of which may be "".
func (m *Machine) lost(pod, migration, format string, args ...any) Result {
	r := m.won(pod, migration)
	r.OK, r.Reason = false, fmt.Sprintf(format, args...)
	return r
}

// migrationTo returns the migration if node is its target, else why not.
func (m *Machine) migrationTo(id, node string) (g Migration, reason string) {
	g, ok := m.t.migrations.get(id)
	if !ok {
		return g, "there is no migration " + id
	}
	if g.Target != node {
		return g, fmt.Sprintf("%s is not to %s", g, node)
	}
	return g, ""
}

func (m *Machine) putNode(n Node)           { m.t.nodes.put(n.Name, n) }
func (m *Machine) putToken(t Token)         { m.t.tokens.put(t.ID, t) }
func (m *Machine) putEnrolment(e Enrolment) { m.t.enrolments.put(e.Node, e) }
