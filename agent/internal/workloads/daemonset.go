package workloads

import (
	"slices"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"

	"github.com/drover-mesh/drover/agent/pod"
	"github.com/drover-mesh/drover/state"
)

func (w *workload) daemonSet(spec *appsv1.DaemonSetSpec) {
	m, err := pod.ParseManifest(w.encode(w.newPod(&spec.Template, w.object.Name)))
	if err != nil {
		w.err = err
		return
	}
	needs, prefix := m.Needs(), w.object.Name+"-"
	suits := func(n state.Node) bool {
		return n.Kubernetes == nil && n.Suits(needs) && (m.NodeName() == "" || m.NodeName() == n.Name)
	}
	want := func(name string) *corev1.Pod {
		p := w.newPod(&spec.Template, name)
		p.Spec.NodeName = strings.TrimPrefix(name, prefix)
		return p
	}
	var kept []replica
	covered := map[string]bool{}
	for _, r := range w.pods {
		n, ok := w.view.Node(strings.TrimPrefix(r.Name, prefix))
		if r.placed() {
			n.Taints = nil // a taint only keeps new pods away
		}
		if ok && suits(n) {
			kept, covered[n.Name] = append(kept, r), true
		} else {
			w.remove(r, "no longer selects its node")
		}
	}
	for _, n := range w.view.Nodes() {
		if !covered[n.Name] && suits(n) {
			w.create(want(prefix + n.Name))
			covered[n.Name] = true
		}
	}
	if spec.UpdateStrategy.Type == appsv1.OnDeleteDaemonSetStrategyType {
		want = func(string) *corev1.Pod { return nil }
	}
	w.count(kept, len(covered), want)
	// A daemon serves its own node, so an unreachable node need not hold up the others.
	w.roll(slices.DeleteFunc(kept, func(r replica) bool { return w.seen.down(strings.TrimPrefix(r.Name, prefix)) }), spec.MinReadySeconds, want)
}
