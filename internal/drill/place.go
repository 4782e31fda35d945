// Package drill runs a scenario of faults against a pod, on a live mesh or in a lab, and reports what held.
package drill

import (
	"context"
	"net"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/internal/drill/check"
)

// Place is the mesh on which a drill runs.
type Place struct {
	// Home is the node whose agent is asked about the mesh. It may be empty if Agent ignores its argument.
	Home string
	// Agent returns the agent that takes requests for a node. On a live mesh that is always the local one, which forwards them.
	Agent func(node string) Agent
	// Dial connects probes to the pod.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	// Halt heals the faults on all nodes, whatever the state of their agents. If it is nil, each agent is asked in turn.
	Halt func(ctx context.Context) error
	// Lab is nil on a live mesh.
	Lab Lab
	// Check, if set, returns one more check.
	Check func(check.Target) check.Check
}

// Agent is the part of [api.Client] that a drill uses.
type Agent interface {
	api.Drills
	check.Agent
	ListPods(ctx context.Context, local bool) ([]api.Pod, error)
	Preflight(ctx context.Context, pod, to string, o api.MoveOptions) (api.Preflight, error)
	Migrate(ctx context.Context, pod, to string, o api.MoveOptions, progress api.Progress) (api.Report, error)
	SelectPods(ctx context.Context, namespace, selector string) ([]string, error)
	MigrateGroup(ctx context.Context, r api.GroupRequest, progress api.GroupProgress) (api.GroupReport, error)
	GetMigration(ctx context.Context, id string) (api.Migration, error)
	CancelMigration(ctx context.Context, name string) (api.Migration, error)
	DrainNode(ctx context.Context, node string, o api.DrainOptions, progress api.DrainProgress) (api.DrainReport, error)
	CancelDrain(ctx context.Context, node string) error
	CordonNode(ctx context.Context, name string, cordoned bool) (api.Node, error)
}

// Lab acts on a throw-away mesh from outside its nodes.
type Lab interface {
	// Injects reports whether the lab injects a fault instead of the node's agent.
	Injects(f *droverv1.Fault) bool
	// Inject returns when the fault is in effect. The drill heals it after the fault's duration, or when it stops early.
	Inject(ctx context.Context, f *droverv1.Fault) (Heal, error)
}

// Heal ends a fault, and reports its effect.
type Heal func(context.Context) (hit bool, detail string, err error)

// Options are the choices that a scenario leaves open.
type Options struct {
	Pod      string            // overrides the scenario's
	Seed     uint64            // picks targets and points
	Progress func(line string) // optional; called for one line at a time
}
