package workloads

import (
	"fmt"
	"slices"

	appsv1 "k8s.io/api/apps/v1"

	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/state"
)

// roll replaces outdated pods in place and in order, while fewer than limit are unavailable. missing counts those that don't exist.
func (w *workload) roll(pods []replica, limit, missing int, want template) {
	var broken, healthy, failing []replica
	unavailable, starting := missing, 0
	for _, r := range pods {
		if !w.followsKubernetes() && (r.pod.Stopped || w.seen.lost(r.pod.Node)) {
			continue
		}
		if !w.available(r) || r.moving() {
			unavailable++
		}
		switch {
		case r.outdated && !r.current(): // its replacement has begun, for a template that is gone
			w.put(r.Object, want(r.Name))
			starting++
		case r.pod.Stopped, w.seen.down(r.pod.Node), r.moving():
		case !r.outdated && !r.current() && !r.ready():
			starting++
		case !r.outdated && r.current() && !w.available(r):
			failing = append(failing, r)
		case !r.outdated, r.report.UID == "":
		case !r.ready():
			broken = append(broken, r)
		case w.available(r):
			healthy = append(healthy, r)
		}
	}
	// A broken pod needs no permission, so that a corrected template repairs a failed update. But if newer pods fail too, the
	// template is the suspect, and a member that is only restarting must not get it.
	for _, r := range broken {
		newer := countOf(failing, func(other replica) bool { return !other.pod.Created.Before(r.pod.Created) })
		if starting+newer < limit || w.object.Kind == state.ObjectDaemonSet && w.followsKubernetes() {
			w.put(r.Object, want(r.Name))
			starting++
		}
	}
	for _, r := range healthy[:max(0, min(len(healthy), limit-unavailable))] {
		w.put(r.Object, want(r.Name))
	}
}

// awaitedMember says why a ready member of a StatefulSet must not stop now, or returns "". roll has asked the same, but another
// member may have failed while this one's images were fetched.
func awaitedMember(v state.View, member state.Object, ready cluster.Readiness) (why string) {
	old, _ := v.Pod(member.QualifiedName())
	if member.Owner.Kind != state.ObjectStatefulSet || v.FeatureLevel() < state.LevelWorkloads || !v.PodReady(old.UID) {
		return ""
	}
	set, _ := v.Object(member.Owner)
	decode(&workload{object: set}, func(spec *appsv1.StatefulSetSpec) {
		serving := slices.DeleteFunc(v.ObjectsOwnedBy(member.Owner), func(o state.Object) bool {
			p, _ := v.Pod(o.QualifiedName())
			return !isMember(spec, o.Name) || !v.PodReady(p.UID) || ready(p.Node) != ""
		})
		if desired := or(spec.Replicas, 1); desired-len(serving) >= memberLimit(spec) {
			why = fmt.Sprintf("it is replaced when the other members are ready: only %d of %d are", len(serving), desired)
		}
	})
	return why
}
