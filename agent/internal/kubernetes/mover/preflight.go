package mover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/kubernetes/hometoken"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/internal/kube"
	"github.com/drover-mesh/drover/state"
)

// maxCandidates is how many target nodes one request tries.
const maxCandidates = 16

// moving describes a request in errors.
func moving(r kube.Request) string {
	if r.Pod == nil {
		return "moving the pod of Migration " + r.Migration.Name
	}
	return "moving " + r.Pod.Namespace + "/" + r.Pod.Name
}

// choose returns the plan for the first target that passes preflight. If none does, the result has the refusals of all.
// p is the pod as the mesh knows it, or would.
func (mv *Mover) choose(ctx context.Context, r kube.Request, p state.Pod) (migrate.Plan, api.Preflight, error) {
	v, err := mv.Survey(ctx)
	if err != nil {
		return migrate.Plan{}, api.Preflight{}, err
	}
	nodes, err := mv.candidates(v, r, p)
	if err != nil {
		return migrate.Plan{}, api.Preflight{}, err
	}
	var refused api.Preflight
	for i, n := range nodes {
		plan, result, err := mv.check(ctx, v, r, p, n)
		switch {
		case err != nil && (len(nodes) == 1 || ctx.Err() != nil):
			return plan, result, err
		case err != nil:
			result.Refusals = []api.Refusal{{Node: n.Name, Reason: api.AsError(err).Why, Cure: api.AsError(err).Cure}}
		case len(result.Refusals) == 0:
			return plan, result, nil
		}
		if i == 0 {
			refused, result.Refusals = result, nil
		}
		for _, refusal := range result.Refusals {
			if !slices.ContainsFunc(refused.Refusals, func(r api.Refusal) bool { return r.Node == refusal.Node && r.Reason == refusal.Reason }) {
				refused.Refusals = append(refused.Refusals, refusal)
			}
		}
		if !slices.ContainsFunc(refused.Refusals, func(r api.Refusal) bool { return r.Node == n.Name }) { // no other target would do better
			break
		}
	}
	return migrate.Plan{}, refused, nil
}

// candidates returns the nodes that a request allows, those with the fewest moved pods first.
func (mv *Mover) candidates(surveyed state.View, r kube.Request, p state.Pod) ([]state.Node, error) {
	v, ready, want := mv.State.View(), mv.Readiness(), cmp.Or(r.Cluster, mv.Self.Cluster)
	unfit := api.Errorf(api.FailedPrecondition, moving(r), "no node of cluster %s can take it", want)
	violations, err := mv.policy(surveyed, r, p)
	if err != nil {
		return nil, err
	}
	var nodes []state.Node
	var clusters []string
	for _, n := range v.Nodes() {
		if n.Kubernetes == nil {
			continue
		}
		clusters = append(clusters, n.Kubernetes.Cluster)
		if n.Kubernetes.Cluster != want || r.Node != "" && n.Kubernetes.Name != r.Node {
			continue
		}
		why := ready(n.Name)
		if n.Name == p.Node {
			why = "the pod is there already"
		} else if n.Cordoned {
			why = "it is cordoned in the mesh"
		} else if why == "" {
			why = strings.Join(violations(n.Name), "; ")
		}
		if why == "" {
			nodes = append(nodes, n)
		} else {
			unfit.Violations = append(unfit.Violations, api.Violation{Field: n.Kubernetes.Name, Why: why})
		}
	}
	slices.Sort(clusters)
	switch {
	case !slices.Contains(clusters, want):
		return nil, api.Errorf(api.NotFound, moving(r), "the mesh has no cluster %q", want).WithCure("it has " + strings.Join(slices.Compact(clusters), ", "))
	case len(nodes) == 0 && len(unfit.Violations) == 0:
		return nil, api.Errorf(api.NotFound, moving(r), "cluster %s has no node %q with a drover agent", want, r.Node).WithCure("see kubectl drover doctor")
	case len(nodes) == 0:
		return nil, cluster.Unchanged(unfit)
	}
	slices.SortStableFunc(nodes, func(a, b state.Node) int { return cmp.Compare(len(v.PodsAt(a.Name)), len(v.PodsAt(b.Name))) })
	return nodes[:min(len(nodes), maxCandidates)], nil
}

// check plans the move to one node, and asks both ends whether it is possible.
func (mv *Mover) check(ctx context.Context, v state.View, r kube.Request, p state.Pod, to state.Node) (migrate.Plan, api.Preflight, error) {
	m := kube.Move{
		ID: r.ID, UID: p.UID, Addr: p.Addr, Home: p.Kubernetes.Home(), NodeSelector: r.NodeSelector, Migration: r.Migration, Pod: r.Pod.DeepCopy(),
		Source: mv.Self, Target: kube.Place{Cluster: to.Kubernetes.Cluster, Node: to.Kubernetes.Name}, AffinityPlanned: affinityPlanned(v, r, p),
	}
	m.Pod.ManagedFields = nil
	result := api.Preflight{Pod: p.Name, From: p.Node, To: to.Name}
	found, err := mv.checkSource(ctx, &m)
	if err != nil {
		return migrate.Plan{}, result, cluster.Unchanged(api.Errorf(api.Unavailable, moving(r), "%w", err))
	}
	if len(found.Refusals) > 0 {
		result.Refusals, result.Warnings = cluster.APIRefusals(refusalsOf(p.Node, found)), found.Warnings
		return migrate.Plan{}, result, nil
	}
	m.Warnings = found.Warnings
	plan, err := mv.Moves.Plan(p, to.Name, r.Options)
	if err != nil {
		return plan, result, err
	}
	plan.ID, plan.Kubernetes = r.ID, &m
	result, err = mv.Moves.CheckPlan(ctx, plan)
	return plan, result, err
}

// checkSource completes m, and returns what this cluster and this node have against the move.
func (mv *Mover) checkSource(ctx context.Context, m *kube.Move) (kube.Findings, error) {
	found, err := mv.Cluster.Plan(ctx, m)
	if err != nil || len(found.Refusals) > 0 {
		return found, err
	}
	if self, _ := mv.State.View().Node(mv.Node.Name); self.Kubernetes != nil && self.Kubernetes.SharedCIDR.Contains(m.Addr) {
		found.Refuse(fmt.Sprintf("its address %s is not from cluster.movableCIDR, so a pod of another cluster may have it too", m.Addr),
			"create the pod again; if that does not help, see what docs/kubernetes/same-network.md requires of the CNI")
		return found, nil
	}
	if err := mv.Driver.Track(m.UID, m.Pod); err != nil {
		found.Refuse(err.Error(), "only running pods that were created after drover was installed on their node can move")
		return found, nil
	}
	if m.APIClient, err = mv.isAPIClient(m.UID); err != nil {
		return found, err
	}
	found.Add(mv.Driver.CheckMove(*m))
	more, err := checkHooks(ctx, mv.Hooks, *m, migrate.AsSource)
	found.Add(more)
	return found, err
}

func (mv *Mover) isAPIClient(uid string) (bool, error) {
	sandbox, err := mv.Driver.Sandbox(uid)
	if self, _ := mv.State.View().Node(mv.Node.Name); err == nil && self.Kubernetes != nil {
		return hometoken.TalksToAPIServer(sandbox, *self.Kubernetes)
	}
	return false, err
}

// lookUp returns a request's pod as the mesh knows it, or would. The view must be current.
func (mv *Mover) lookUp(r kube.Request) (state.Pod, error) {
	if p, ok := mv.MeshPod(r.Pod.UID); ok {
		return p, nil
	}
	p, err := unadopted(mv.State.View(), mv.Node.Name, mv.Self.Cluster, r.Pod)
	if err != nil {
		return p, cluster.Unchanged(api.Errorf(api.FailedPrecondition, moving(r), "%w", err))
	}
	return p, nil
}

// DryRun implements [kube.Mesh].
func (mv *Mover) DryRun(ctx context.Context, r kube.Request) (api.Preflight, error) {
	if r.Pod == nil {
		return api.Preflight{}, api.Errorf(api.NotFound, moving(r), "the pod does not exist")
	}
	r.ID = cmp.Or(r.ID, "dry-run")
	p, release, err := mv.acquire(ctx, r)
	if err != nil {
		return api.Preflight{}, err
	}
	defer release()
	plan, result, err := mv.choose(ctx, r, p)
	if err == nil && len(result.Refusals) == 0 {
		result, err = mv.Moves.DryRunPlan(ctx, plan)
	}
	return result, errors.Join(err, mv.untrackUnadopted(p))
}

// untrackUnadopted undoes what a check has done to a pod that the mesh doesn't know.
func (mv *Mover) untrackUnadopted(p state.Pod) error {
	if p.Epoch != 0 {
		return nil
	}
	return mv.Driver.Untrack(p.UID)
}

// refusedError returns the error of a move that preflight has refused.
func refusedError(r kube.Request, result api.Preflight) error {
	why := "one problem prevents the move"
	if n := len(result.Refusals); n > 1 {
		why = fmt.Sprintf("%d problems prevent the move", n)
	}
	e := api.Errorf(api.FailedPrecondition, moving(r), "%s", why)
	e.Refusals = result.Refusals
	return cluster.Unchanged(e)
}
