package mover

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/moves/dispatch"
	"github.com/drover-mesh/drover/agent/internal/moves/group"
	"github.com/drover-mesh/drover/internal/kube"
	"github.com/drover-mesh/drover/state"
)

const movingTogether = "moving the pods together"

// policy returns a check of the pod's sites and latency bounds, as its annotations state them now.
func (mv *Mover) policy(v state.View, r kube.Request, p state.Pod) (violations func(node string) []string, err error) {
	var measured state.Measurements
	if r.Options.Group == "" { // whoever planned the group has checked the bounds, with all members on their targets
		measured = mv.Measurer.Cached()
	}
	p.Manifest, err = json.Marshal(reduced(r.Pod))
	return func(node string) []string { return v.PolicyViolations(p, node, measured, nil) }, err
}

// affinityPlanned reports whether the plan of the pod's group has covered all of its required pod affinity.
func affinityPlanned(v state.View, r kube.Request, p state.Pod) bool {
	surveyed, _ := v.PodByUID(p.UID)
	affinity, rules := r.Pod.Spec.Affinity, surveyed.Needs.Placement
	if r.Options.Group == "" || affinity == nil || affinity.PodAffinity == nil || rules == nil {
		return false
	}
	planned := slices.DeleteFunc(slices.Clone(rules.Pods), func(t state.PodTerm) bool { return t.Anti || t.Weight > 0 })
	return len(planned) == len(affinity.PodAffinity.RequiredDuringSchedulingIgnoredDuringExecution)
}

// OpenGroup implements [kube.Mesh].
func (mv *Mover) OpenGroup(ctx context.Context, r kube.Request, objects []corev1.Pod, dryRun bool) (nodes []string, err error) {
	v, err := mv.Survey(ctx)
	if err != nil {
		return nil, err
	}
	pods, err := members(v, objects)
	if err != nil {
		return nil, err
	}
	r.Cluster = cmp.Or(r.Cluster, mv.Self.Cluster)
	if r.Cluster != mv.Self.Cluster {
		if err := dispatch.CheckCrossingTogether(pods); err != nil {
			return nil, err
		}
	}
	placed, err := group.Place(v, pods, state.Request{Ready: mv.Readiness(), Exclude: outside(v, r), Measured: mv.Measurer.Fresh(ctx)})
	if err != nil {
		return nil, err
	}
	create := state.CreateGroup{Group: r.ID}
	for _, member := range placed {
		n, _ := v.Node(member.Target)
		nodes, create.Pods = append(nodes, n.Kubernetes.Name), append(create.Pods, member.Pod.Name)
	}
	if dryRun || len(pods) == 1 {
		return nodes, nil
	}
	return nodes, mv.Proposer.Commit(ctx, movingTogether, create)
}

// members finds Pod objects of this cluster in a surveyed view.
func members(v state.View, objects []corev1.Pod) (pods []state.Pod, err error) {
	switch {
	case v.FeatureLevel() < state.LevelPlacement:
		return nil, api.Errorf(api.FailedPrecondition, movingTogether, "groups need feature level %d, and the mesh has %d", state.LevelPlacement, v.FeatureLevel()).
			WithCure("upgrade all nodes, then run drover mesh upgrade")
	case len(objects) > state.MaxGroup:
		return nil, api.Errorf(api.InvalidArgument, movingTogether, "the selector matches %d pods, and a group has at most %d", len(objects), state.MaxGroup).
			WithCure("use a narrower selector")
	}
	all := v.Pods()
	for _, object := range objects {
		i := slices.IndexFunc(all, func(p state.Pod) bool { // an address is unique in the mesh
			return p.Kubernetes != nil && p.Kubernetes.Namespace == object.Namespace && p.Kubernetes.Name == object.Name && p.Addr.String() == object.Status.PodIP
		})
		if i < 0 {
			return nil, api.Errorf(api.FailedPrecondition, movingTogether, "node %s does not list pod %s as movable", object.Spec.NodeName, object.Name).
				WithCure("kubectl drover migrate --dry-run -n " + object.Namespace + " " + object.Name + " says why")
		}
		pods = append(pods, all[i])
	}
	return pods, nil
}

// outside returns the nodes that a request's target excludes, each with the reason.
func outside(v state.View, r kube.Request) map[string]string {
	excluded := map[string]string{}
	for _, n := range v.Nodes() {
		switch k := n.Kubernetes; {
		case k == nil || k.Cluster != r.Cluster:
			excluded[n.Name] = "it is not in cluster " + r.Cluster
		case r.Node != "" && k.Name != r.Node:
			excluded[n.Name] = "it is not the Node " + r.Node
		case !labels.SelectorFromSet(r.NodeSelector).Matches(labels.Set(n.Set)):
			excluded[n.Name] = "it does not match the Migration's node selector"
		}
	}
	return excluded
}

// AbortGroup implements [kube.Mesh].
func (mv *Mover) AbortGroup(ctx context.Context, id, reason string) error {
	if g, _ := mv.View().Group(id); g.Phase != state.Reserved {
		return nil
	}
	_, err := mv.Proposer.ProposeAndSync(ctx, "aborting group "+id, state.AbortGroup{Group: id, Reason: reason}) // a refusal means that it is decided
	return err
}
