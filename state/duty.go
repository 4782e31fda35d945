package state

import "github.com/drover-mesh/drover/state/internal/table"

// A Role is a node's responsibility for a pod.
type Role string

// The roles of a node.
const (
	// Run: the node owns the pod, and no migration is open. Its local data is valid only if [Pod.Continues] says so. If the pod's
	// origin is a frozen copy that is still frozen, the node resumes that copy.
	Run Role = "run"
	// MoveOut: the node owns the pod and is the source of an open migration. A frozen pod stays frozen until the migration's
	// outcome is known.
	MoveOut Role = "move-out"
	// MoveIn: the node is the target of a migration that is not activated. It must not run the pod.
	MoveIn Role = "move-in"
	// Resume: the node owns the pod through Activate and has not completed the move. It resumes the pod, or returns it if it
	// never ran.
	Resume Role = "resume"
	// Keep: the node is the source of an activated migration. Its copy is stale, and stays frozen until the target has completed
	// the move or returned the pod.
	Keep Role = "keep"
)

// A Duty is a pod that a node is responsible for, and the node's role.
type Duty struct {
	Role Role
	Pod  Pod
	// Migration is the pod's open migration, or nil for Run.
	Migration *Migration
}

// Duties returns a node's duties, sorted by pod name. A starting agent compares them with what is on its host: any other pod that
// it finds is no longer its own.
func (v View) Duties(node string) []Duty {
	var duties []Duty
	for name := range v.t.podsByNode.names(node) {
		pod := table.At(v.t.pods, name)
		d := Duty{Pod: pod}
		if g, ok := v.Migration(pod.Migration); ok {
			d.Migration = &g
		}
		if d.Role = role(node, pod, d.Migration); d.Role != "" {
			duties = append(duties, d)
		}
	}
	return duties
}

func role(node string, pod Pod, g *Migration) Role {
	switch {
	case g == nil && pod.Node == node:
		return Run
	case g == nil:
		return ""
	case g.Phase == Reserved && g.Source == node:
		return MoveOut
	case g.Phase == Reserved && g.Target == node:
		return MoveIn
	case g.Phase == Activated && g.Target == node:
		return Resume
	case g.Phase == Activated && g.Source == node:
		return Keep
	}
	return ""
}
