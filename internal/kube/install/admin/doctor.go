package admin

import (
	"context"
	"slices"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/doctor"
	"github.com/drover-mesh/drover/internal/kube/install"
)

type report = doctor.Report

// Finding is the result of one check. Node is "" for a check of the whole cluster.
type Finding struct {
	Node string `json:"node"`
	doctor.Finding
}

// Doctor checks each node, and then moves a pod to test the cluster's network. If only is not empty, it checks only those nodes.
func (in *Installation) Doctor(ctx context.Context, only []string) ([]Finding, error) {
	nodes, complete, err := in.nodes(ctx)
	if err != nil {
		return nil, err
	}
	for _, name := range only {
		if !slices.ContainsFunc(nodes, func(n Node) bool { return n.Name == name }) {
			return nil, api.Errorf(api.NotFound, "checking node "+name, "it has no pod of drover's DaemonSet")
		}
	}
	nodes = slices.DeleteFunc(nodes, func(n Node) bool { return len(only) > 0 && !slices.Contains(only, n.Name) })
	in.Progress("checking the nodes")
	byNode := make([][]Finding, len(nodes))
	inParallel(len(nodes), func(i int) { byNode[i] = in.checkNode(ctx, nodes[i]) })
	findings := slices.Concat(byNode...)
	if !complete {
		findings = append(findings, Finding{Finding: doctor.Finding{
			Check: "DaemonSet", Level: doctor.Fail, Found: "some of its pods are missing", Why: "it runs the agent on each node",
			Cure: "kubectl --namespace " + in.namespace + " describe daemonset drover",
		}})
	}
	ready := slices.DeleteFunc(nodes, func(n Node) bool { return n.Problem != "" })
	return append(findings, Finding{Finding: in.checkNetwork(ctx, ready, findings)}), ctx.Err()
}

func (in *Installation) checkNode(ctx context.Context, n Node) []Finding {
	agent := doctor.Finding{Check: "agent", Level: doctor.OK, Found: "in the mesh as " + n.MeshNode, Why: "it moves pods to and from the node"}
	if n.Problem != "" {
		agent.Level, agent.Found = doctor.Fail, n.Problem
	}
	findings := []Finding{{n.Name, agent}}
	if !n.running { // a task would not run either
		return findings
	}
	r, err := runTask[report](ctx, in, n.Name, install.TaskCheck)
	if err != nil {
		r.Findings = []doctor.Finding{{Check: "host", Level: doctor.Fail, Found: err.Error(), Why: "a pod on the node runs the other checks"}}
	}
	for _, f := range r.Findings {
		findings = append(findings, Finding{n.Name, f})
	}
	return findings
}
