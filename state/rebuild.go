package state

import (
	"cmp"
	"slices"
	"time"

	"github.com/drover-mesh/drover/state/internal/table"
)

// rebuildIndexJump puts a rebuilt state ahead of whatever the lost servers committed and no node has seen.
const rebuildIndexJump = 1 << 20

// NewerThan reports whether v is later in a mesh's history than other. The term comes first, because a recovery may lower the index.
func (v View) NewerThan(other View) bool {
	return cmp.Or(cmp.Compare(v.t.reign.Term, other.t.reign.Term), cmp.Compare(v.t.index, other.t.index)) > 0
}

// Supersedes reports whether e revokes certificates that other still admits.
func (e Enrolment) Supersedes(other Enrolment) bool {
	return e.Generation > other.Generation || e.Generation == other.Generation && e.Removed && !other.Removed
}

// A Rebuild describes how a mesh continues after the loss of all servers.
type Rebuild struct {
	// Newest is the state to continue from. It is Backup or one of Reported, the later states that nodes have.
	Backup, Newest View
	Reported       []View
	// Server enrols the host that replaces the server which made the backup.
	Server Enrolment
	// Lost are the nodes to remove. One with pods or volumes is only revoked, so that its pods can fail over.
	Lost []string
	At   time.Time
}

// View returns the first state of the restored mesh. What any of the states has revoked stays revoked. If any of them is strict, so
// is the result, and it has no user, token or server on the word of a node.
func (r Rebuild) View() View {
	m := &Machine{t: r.Newest.t}
	m.t.index += rebuildIndexJump
	m.t.permits, m.t.outcomes = table.Map[string, Permit]{}, nil
	all := append([]View{r.Backup}, r.Reported...)
	for _, v := range all {
		if v.t.strict {
			m.t.strict, m.t.users, m.t.tokens = true, r.Backup.t.users, r.Backup.t.tokens
		}
	}
	for name, e := range table.All(r.Backup.t.enrolments) {
		if !e.Removed && e.Supersedes(table.At(m.t.enrolments, name)) {
			m.putEnrolment(e)
		}
	}
	for _, v := range all {
		m.keepRevocations(v, r.At)
	}
	m.demote(func(node string) bool {
		return slices.Contains(r.Lost, node) || m.t.strict && !table.At(r.Backup.t.nodes, node).Server
	})
	r.keepServerKeys(m)
	r.armMigrations(m)
	for _, name := range r.Lost {
		if !(ForgetNode{Name: name, At: r.At}).apply(m).OK {
			m.revokeNode(name, r.At)
		}
	}
	e := table.At(m.t.enrolments, r.Server.Node)
	e.Node, e.Generation, e.Key, e.Server = r.Server.Node, r.Server.Generation, r.Server.Key, true
	m.putEnrolment(e)
	m.rotateSoon(KeyGossip) // the lost hosts have it
	return m.View()
}

// armMigrations allows for an Arm or Activate that only the lost servers and a target had, whose agent has since forgotten it.
func (r Rebuild) armMigrations(m *Machine) {
	for _, g := range m.View().OpenMigrations() {
		if g.Phase == Reserved && m.View().CanArm(g) && !slices.Contains(r.Lost, g.Source) {
			g.Armed = true
			m.putMigration(g)
		}
	}
	for _, g := range m.View().OpenMigrations() {
		if g.MayRunAtTarget() && (g.Target == r.Server.Node || slices.Contains(r.Lost, g.Target)) {
			m.disarm(table.At(m.t.migrations, g.ID), r.At, "node "+g.Target+" was lost with the servers")
		}
	}
}

func (m *Machine) keepRevocations(v View, now time.Time) {
	for name, e := range table.All(v.t.enrolments) {
		if e.Removed && e.Supersedes(table.At(m.t.enrolments, name)) && !e.prunable(now) {
			m.putEnrolment(e)
		}
	}
	for id, u := range table.All(v.t.users) {
		if u.Revoked != "" {
			m.revokeUsers(func(u User) bool { return u.ID == id }, clip(u.Revoked, maxUserReason))
		}
	}
	for id, t := range table.All(m.t.tokens) {
		known := table.At(v.t.tokens, id)
		if len(known.Used) > len(t.Used) {
			t.Used = known.Used
			m.putToken(t)
		}
		if known.Revoked != "" {
			m.revoke(t, known.Revoked)
		}
	}
}

// demote makes plain nodes of those that match.
func (m *Machine) demote(match func(node string) bool) {
	for name, n := range table.All(m.t.nodes) {
		if match(name) {
			n.Server, n.Enrols = false, false
			m.putNode(n)
		}
	}
	for name, e := range table.All(m.t.enrolments) {
		if match(name) {
			e.Server = false
			m.putEnrolment(e)
		}
	}
}

// LosesSecrets reports whether the newest Secrets are encrypted with a key that the backup lacks.
func (r Rebuild) LosesSecrets() bool {
	was, is := r.Backup.Rotation(KeySecrets), r.Newest.Rotation(KeySecrets)
	return is.New != was.New && (is.Phase != RotationDistribute || is.Step != was.Step+1)
}

// keepServerKeys goes back to the backup's CA and key for Secrets, because later ones were lost with the servers. If the latter was
// replaced, Secrets go back to the backup's values too.
func (r Rebuild) keepServerKeys(m *Machine) {
	for _, o := range m.View().Objects(ObjectSecret) {
		if old, ok := table.Get(r.Backup.t.objects, o.Key().id()); ok && r.LosesSecrets() {
			o.Manifest = old.Manifest
			m.putObject(o)
		}
	}
	if was := r.Backup.Rotation(KeySecrets); was.New != r.Newest.Rotation(KeySecrets).New {
		m.putRotation(KeySecrets, was)
	}
	if was, is := r.Backup.Rotation(KeyCA), r.Newest.Rotation(KeyCA); was.New != is.New { // a new step makes nodes drop the lost CA
		m.putRotation(KeyCA, Rotation{Step: is.Step + 1, New: cmp.Or(was.InUse(), is.Old)})
	}
}
