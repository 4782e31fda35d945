package kubernetes

import (
	"context"

	corev1 "k8s.io/api/core/v1"

	"github.com/drover-mesh/drover/agent/internal/driver/kubelet"
	"github.com/drover-mesh/drover/agent/internal/kubernetes/mover"
	"github.com/drover-mesh/drover/agent/internal/kubernetes/shield"
	"github.com/drover-mesh/drover/agent/internal/measure/topology"
	"github.com/drover-mesh/drover/agent/internal/moves"
	"github.com/drover-mesh/drover/agent/internal/pipeline"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/configs"
	"github.com/drover-mesh/drover/internal/kube"
	"github.com/drover-mesh/drover/state"
)

// Steps are what this feature adds to earlier ones. They are zero on a plain host.
//
// A move calls the Kubernetes steps, and those start moves. So [Declare] gives out the addresses of components that [New] builds later.
type Steps struct {
	Topology topology.Kubelet
	Pipeline *pipeline.Kubelet
	Moves    moves.Kubelet

	declared *declared
}

type declared struct {
	node   kube.Node
	driver *kubelet.Driver
	rules  func(*corev1.Pod) *state.Placement

	mover       mover.Mover
	pods        mover.Kubelet
	destination mover.Destination
	drillMoves  mover.DrillMoves
	attachments func(migrate.Plan) mover.Attachments
}

// Declare returns steps that work once [New] has returned. rules translates a Pod's affinity, spread constraints and tolerations.
func Declare(c configs.Config, k kube.Node, driver *kubelet.Driver, rules func(*corev1.Pod) *state.Placement) Steps {
	d := &declared{node: k, driver: driver, rules: rules}
	attach := func(ctx context.Context, p migrate.Plan, dir string) ([]string, error) {
		return d.attachments(p).Save(ctx, p, dir)
	}
	unadopted := func(ctx context.Context) []state.Pod { return d.pods.Unadopted(ctx) }
	s := Steps{
		Topology: topology.Kubelet{Unadopted: unadopted, Sockets: shield.KubeletSockets},
		Pipeline: &pipeline.Kubelet{Attach: attach, Destination: &d.destination},
		Moves:    moves.Kubelet{Steps: &d.mover, Pods: &d.pods},
		declared: d,
	}
	if c.Drills.Enabled {
		s.Moves.Drills = &d.drillMoves
	}
	return s
}
