package cluster

import (
	"fmt"
	"strings"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/state"
)

// Readiness says of a node why it can't take a pod just now, or "".
type Readiness func(node string) (why string)

// ChooseTarget finds the node to which a pod shall move: that of the name to, or the best of the site of that name.
func ChooseTarget(v state.View, p state.Pod, to string, ready Readiness) (string, error) {
	what := fmt.Sprintf("moving %s to %s", p.Name, to)
	if to == p.Node {
		return "", api.Errorf(api.FailedPrecondition, what, "it is there already")
	}
	here, _ := v.Node(p.Node)
	if _, isNode := v.Node(to); !isNode && here.Site == to {
		return "", api.Errorf(api.FailedPrecondition, what, "it is there already, on %s", p.Node).WithCure("to move it within the site name a node: drover node ls")
	}
	r := state.Request{Pod: &p, To: to, Ready: ready}
	d := state.Schedule(v, r)
	if d.Node == "" {
		return "", Unschedulable(what, v, r, d)
	}
	return d.Node, nil
}

// Unschedulable says of each node why the pod can't run there. Where it is only that nobody answers, trying again may help, and the
// error's code says so.
func Unschedulable(what string, v state.View, r state.Request, d state.Decision) *api.Error {
	switch {
	case len(d.Nodes) == 0 && r.To == "":
		return api.Errorf(api.Unavailable, what, "the mesh has no node yet")
	case len(d.Nodes) == 0:
		return api.Errorf(api.NotFound, what, "there is no node or site %s", r.To).WithCure("see drover node ls")
	}
	e := api.Errorf(api.FailedPrecondition, what, "no node fits")
	if r.To != "" {
		e.Why = "it doesn't fit there"
	}
	for _, f := range d.Nodes {
		if r.Pod == nil || f.Node != r.Pod.Node {
			e.Violations = append(e.Violations, api.Violation{Field: f.Node, Why: strings.Join(f.Reasons, "; ")})
		}
	}
	if len(e.Violations) == 0 {
		e.Why = "there is no other node"
	}
	if r.Ready = nil; state.Schedule(v, r).Node != "" {
		e.Code = api.Unavailable
	}
	if r.Pod != nil {
		e.Cure = "see drover pod explain " + r.Pod.Name
	}
	return e
}
