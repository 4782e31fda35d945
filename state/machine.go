package state

import (
	"fmt"
	"net/netip"
	"time"

	"github.com/drover-mesh/drover/state/internal/table"
)

// A Machine is the deterministic state machine that decides placement. It is not safe for concurrent use, but its views are.
type Machine struct {
	t tables
	// seen indexes t.outcomes by proposal ID.
	seen map[string]outcome
}

// tables is the whole state. A copy of it is a consistent view: records are never modified in place, each table is copy-on-write,
// and the slices are only appended to and cut at the front.
type tables struct {
	index        uint64
	podCIDR      netip.Prefix
	podCIDR6     netip.Prefix // zero if pods have no IPv6
	backend      Backend      // "" means VXLAN, as in older snapshots
	meshID       string
	level        FeatureLevel
	reign        Reign
	longestLease time.Duration
	network      Network // without defaults
	keys         keyRecords
	strict       bool
	nodes        table.Map[string, Node]
	pods         table.Map[string, Pod]
	migrations   table.Map[string, Migration]
	groups       []Group // least recently changed first; copied on every write

	rebalanced []RebalancedMove // oldest first; copied on every write
	permits    table.Map[string, Permit]
	volumes    table.Map[string, Volume]
	coldMoves  table.Map[string, ColdMove]
	copies     table.Map[string, Copy]
	builds     table.Map[string, Build]
	tokens     table.Map[string, Token]
	users      table.Map[string, User]
	enrolments table.Map[string, Enrolment]
	objects    table.Map[string, Object]         // by [ObjectKey.id]
	services   table.Map[string, ServiceAddress] // by [ObjectKey.id]
	ready      table.Map[string, string]         // the UIDs of ready pods, as keys and values
	held       table.Map[string, netip.Addr]     // by the name of a pod that is being replaced
	freed      table.Map[uint64, netip.Addr]     // a queue, oldest first
	finished   []string                          // IDs of finished migrations, oldest first
	outcomes   []outcome                         // of the latest proposals, oldest first
	indexes
}

// New returns an empty machine.
func New() *Machine { return &Machine{seen: map[string]outcome{}} }

// NewAt returns a machine that continues from v.
func NewAt(v View) *Machine {
	m := v.draft()
	m.t.outcomes, m.seen = nil, map[string]outcome{}
	for _, o := range v.t.outcomes {
		m.remember(o)
	}
	return m
}

// Apply executes a command, or refuses it and changes no record.
func (m *Machine) Apply(c Command) Result {
	m.t.index++
	if r := m.View().Gate(c); !r.OK {
		return r
	}
	return c.apply(m)
}

// View returns the current state, in constant time. Later commands don't change it.
func (m *Machine) View() View { return View{t: m.t} }

// succeed returns a successful result with the named pod and migration. Either name may be "".
func (m *Machine) succeed(pod, migration string) Result {
	r := Result{OK: true}
	if p, ok := table.Get(m.t.pods, pod); ok {
		r.Pod = &p
	}
	if g, ok := table.Get(m.t.migrations, migration); ok {
		r.Migration = &g
	}
	return r
}

// refuse returns a refusal with the named pod and migration. Either name may be "".
func (m *Machine) refuse(pod, migration, format string, args ...any) Result {
	r := m.succeed(pod, migration)
	r.OK, r.Reason = false, fmt.Sprintf(format, args...)
	return r
}

// migrationTo returns the migration if node is its target, or else a reason.
func (m *Machine) migrationTo(id, node string) (g Migration, reason string) {
	g, ok := table.Get(m.t.migrations, id)
	if !ok {
		return g, "there is no migration " + id
	}
	if g.Target != node {
		return g, fmt.Sprintf("%s is not to %s", g, node)
	}
	return g, ""
}

func (m *Machine) putNode(n Node)           { table.Put(&m.t.nodes, n.Name, n) }
func (m *Machine) putToken(t Token)         { table.Put(&m.t.tokens, t.ID, t) }
func (m *Machine) putEnrolment(e Enrolment) { table.Put(&m.t.enrolments, e.Node, e) }
