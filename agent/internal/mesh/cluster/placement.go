package cluster

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/state"
)

// Readiness returns why a node can't take a pod right now, or "" if it can.
type Readiness func(node string) (why string)

// MoveTarget is [Measurer.ChooseTarget], but accepts the node of a group's member. The coordinator has checked the rules for the whole
// group, and they need not hold for one member alone.
func (m *Measurer) MoveTarget(ctx context.Context, v state.View, p state.Pod, to string, o api.MoveOptions, ready Readiness) (string, error) {
	if slices.Contains(m.behind(), p.Node) { // the pod's pause would last until it has caught up
		return "", api.Errorf(api.Unavailable, "moving "+p.Name, "its node %s is catching up with the mesh", p.Node).
			WithCure("try again when drover node ls shows that node as Ready")
	}
	if _, isNode := v.Node(to); o.Group != "" && isNode && to != p.Node {
		return to, nil
	}
	p.Stopped = p.Stopped || o.Mode == api.ModeRestart && o.Group == "" // by the time it moves
	return m.ChooseTarget(ctx, v, p, to, ready)
}

// ChooseTarget returns the target node of a move. to is the name of a node, or of a site whose best node is chosen.
func (m *Measurer) ChooseTarget(ctx context.Context, v state.View, p state.Pod, to string, ready Readiness) (string, error) {
	what := fmt.Sprintf("moving %s to %s", p.Name, to)
	if to == p.Node {
		return "", api.Errorf(api.FailedPrecondition, what, "it is there already")
	}
	here, _ := v.Node(p.Node)
	if _, isNode := v.Node(to); !isNode && here.Site == to {
		return "", api.Errorf(api.FailedPrecondition, what, "it is there already, on %s", p.Node).WithCure("to move it within the site name a node: drover node ls")
	}
	r := state.Request{Pod: &p, To: to, Ready: ready, Fresh: p.Stopped}
	d := m.Schedule(ctx, v, &r)
	if d.Node == "" {
		return "", Unschedulable(what, v, r, d)
	}
	return d.Node, nil
}

// Unschedulable returns an error that lists why the pod can't run on each node. If the only obstacle is that nodes are
// unreachable, its code is Unavailable, because a retry may succeed.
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
		e.Cure = cmp.Or(acrossArchitectures(v, *r.Pod, d), withRestart(v, r)+"see drover pod explain "+r.Pod.Name)
	}
	return e
}

// withRestart returns a line that offers a restart, if only the pod's memory fits nowhere. Otherwise it returns "".
func withRestart(v state.View, r state.Request) string {
	if r.Recovery || r.Pod.Kubernetes != nil || state.Schedule(v, r).Node != "" {
		return ""
	}
	r.Fresh = true
	if to := state.Schedule(v, r).Node; to != "" {
		return fmt.Sprintf("drover migrate %s --to %s --restart keeps its files, but not its memory and connections\n", r.Pod.Name, to)
	}
	return ""
}

// acrossArchitectures says how a pod's files can reach the candidates, if all of them have another architecture. Otherwise it
// returns "".
func acrossArchitectures(v state.View, p state.Pod, d state.Decision) string {
	from, _ := v.Node(p.Node)
	var to string
	for _, f := range d.Nodes {
		if n, _ := v.Node(f.Node); f.Node != p.Node {
			if n.Arch == from.Arch || n.Arch == "" || from.Arch == "" {
				return ""
			}
			to = cmp.Or(to, f.Node)
		}
	}
	switch {
	case to == "" || p.Kubernetes != nil:
		return ""
	case len(p.Needs.Volumes) == 0:
		return fmt.Sprintf("a pod can't change its architecture; to keep its files, save them with drover cp %s:PATH DIR, "+
			"replace the pod with one on %s, and copy them back", p.Name, to)
	}
	return fmt.Sprintf("a pod can't change its architecture; to keep its files, run drover pod stop %[1]s, and drover volume export %[2]s FILE "+
		"for each volume; remove the pod and its volumes; then run drover volume import %[2]s FILE --node %[3]s, and start a new pod",
		p.Name, p.Needs.Volumes[0], to)
}

// Explanation converts a scheduling decision to its API form.
func Explanation(p state.Pod, d state.Decision) api.Explanation {
	x := api.Explanation{Pod: p.Name, Node: p.Node, Target: d.Node, Nodes: []api.Candidate{}}
	for _, f := range d.Nodes {
		c := api.Candidate{Node: f.Node, Site: f.Site, Fits: f.Fits, Score: f.Score, Reasons: f.Reasons}
		for _, t := range f.Terms {
			c.Terms = append(c.Terms, api.ScoreTerm(t))
		}
		x.Nodes = append(x.Nodes, c)
	}
	return x
}

// Coordinator returns the first live server by name, or "". It runs the loops that move pods. The Raft leader would be a poor
// choice, because each move passes the leadership to its target. Nodes may briefly disagree.
func Coordinator(v state.View, ready Readiness) string {
	for _, n := range v.Nodes() {
		if n.Server && ready(n.Name) == "" {
			return n.Name
		}
	}
	return ""
}
