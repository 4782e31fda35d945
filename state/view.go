package state

import (
	"cmp"
	"net/netip"
	"slices"

	"github.com/drover-mesh/drover/state/internal/table"
)

// A View is an immutable snapshot of the state, so it is safe for concurrent use. The caller owns the slices that it returns. The
// zero View is empty.
type View struct{ t tables }

// Index returns the number of commands applied so far, including refused ones and duplicates. It is the same on every server for
// the same state.
func (v View) Index() uint64 { return v.t.index }

// Latest returns the ID of the last applied proposal that was not a duplicate, or "". Two states with the same Index and a
// different Latest have different histories.
func (v View) Latest() string {
	if len(v.t.outcomes) == 0 {
		return ""
	}
	return v.t.outcomes[len(v.t.outcomes)-1].ID
}

// MeshID returns the mesh's unique ID, or "" until it is set.
func (v View) MeshID() string { return v.t.meshID }

// PodCIDR returns the IPv4 pod prefix. It is invalid until it is set.
func (v View) PodCIDR() netip.Prefix { return v.t.podCIDR }

// PodCIDR6 returns the prefix of the pods' IPv6 addresses, invalid if they have none.
func (v View) PodCIDR6() netip.Prefix { return v.t.podCIDR6 }

// Backend returns the pod overlay. The default is VXLAN.
func (v View) Backend() Backend { return cmp.Or(v.t.backend, VXLAN) }

// Pods returns all pods, sorted by name. [View.PodsAt] and [View.PodByUID] are cheaper.
func (v View) Pods() []Pod {
	return table.Values(v.t.pods)
}

// Pod returns the pod of that name.
func (v View) Pod(name string) (Pod, bool) {
	return table.Get(v.t.pods, name)
}

// PodByUID returns the pod with that UID.
func (v View) PodByUID(uid string) (Pod, bool) {
	return table.Get(v.t.pods, table.At(v.t.podByUID, uid))
}

// StandbysAt returns the pods whose standby is on a node, sorted by name.
func (v View) StandbysAt(node string) []Pod { return v.podsIn(v.t.podsByStandby, node) }

// PodsFrom returns the pods whose previous incarnation ran on a node, sorted by name.
func (v View) PodsFrom(node string) []Pod { return v.podsIn(v.t.podsByOrigin, node) }

func (v View) podsIn(index nameIndex, node string) (pods []Pod) {
	for name := range index.names(node) {
		pods = append(pods, table.At(v.t.pods, name))
	}
	return pods
}

// PodsAt returns the pods that a node owns, sorted by name. Its cost depends on those pods, not on the size of the mesh.
func (v View) PodsAt(node string) []Pod {
	var pods []Pod
	for name := range v.t.podsByNode.names(node) {
		if pod := table.At(v.t.pods, name); pod.Node == node {
			pods = append(pods, pod)
		}
	}
	return pods
}

// Nodes returns all nodes, sorted by name.
func (v View) Nodes() []Node {
	return table.Values(v.t.nodes)
}

// Node returns the node of that name.
func (v View) Node(name string) (Node, bool) {
	return table.Get(v.t.nodes, name)
}

// NodesAt returns the nodes of a site, sorted by name.
func (v View) NodesAt(site string) []Node {
	return slices.DeleteFunc(v.Nodes(), func(n Node) bool { return n.Site != site })
}

// Migrations returns the latest finished migrations, in the order in which they ended, and then the open ones by ID.
func (v View) Migrations() []Migration {
	var all []Migration
	for _, id := range v.t.finished {
		all = append(all, table.At(v.t.migrations, id))
	}
	return append(all, v.OpenMigrations()...)
}

// OpenMigrations returns the migrations in progress, sorted by ID.
func (v View) OpenMigrations() []Migration {
	open := make([]Migration, 0, table.Len(v.t.open))
	for id := range table.All(v.t.open) {
		open = append(open, table.At(v.t.migrations, id))
	}
	return open
}

// Migration returns the migration of that ID.
func (v View) Migration(id string) (Migration, bool) {
	return table.Get(v.t.migrations, id)
}

// Tokens returns all tokens, sorted by ID, including those that expired in the last week.
func (v View) Tokens() []Token { return table.Values(v.t.tokens) }

// Token returns the token of that ID.
func (v View) Token(id string) (Token, bool) {
	return table.Get(v.t.tokens, id)
}

// Enrolments returns each node's latest enrolment, sorted by node name.
func (v View) Enrolments() []Enrolment { return table.Values(v.t.enrolments) }

// Enrolment returns the latest enrolment of a node.
func (v View) Enrolment(node string) (Enrolment, bool) {
	return table.Get(v.t.enrolments, node)
}

// Revoked returns why a node's certificates of this generation are revoked, or "".
func (v View) Revoked(node string, generation uint64) (reason string) {
	if e, ok := table.Get(v.t.enrolments, node); ok {
		return e.Revoked(generation)
	}
	return ""
}

// Owns reports whether node may run the pod with this UID at this epoch.
func (v View) Owns(node, uid string, epoch uint64) bool {
	pod, ok := v.PodByUID(uid)
	return ok && pod.Node == node && pod.Epoch == epoch
}
