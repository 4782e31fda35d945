package workloads

import (
	"cmp"
	"fmt"
	"maps"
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
	w.minReady = spec.MinReadySeconds
	want := func(name string) *corev1.Pod {
		p := w.newPod(&spec.Template, name)
		p.Spec.NodeName = w.daemonNode(name)
		return p
	}
	if spec.UpdateStrategy.Type != appsv1.OnDeleteDaemonSetStrategyType {
		w.compare(w.pods, want)
	}
	if w.awaitsClaim(w.pods, want) {
		w.keep(w.pods, len(w.pods))
		return
	}
	byNode := w.daemonsByNode(m)
	rolling := cmp.Or(spec.UpdateStrategy.RollingUpdate, &appsv1.RollingUpdateDaemonSet{})
	surge := share(rolling.MaxSurge, "0", len(byNode), true)
	if stopsFirst(w.pods, &spec.Template.Spec) {
		surge = 0
	}
	var kept, single []replica
	busy := 0 // nodes whose new pod is on its way
	for _, node := range slices.Sorted(maps.Keys(byNode)) {
		pods := byNode[node]
		if !w.seen.down(node) { // or nothing tells which of them works
			pods = w.settleDaemons(pods, surge > 0)
		}
		if kept = append(kept, pods...); len(pods) == 0 {
			w.addDaemon(node, surge > 0, want)
		}
		switch {
		case w.seen.down(node): // a daemon serves its own node, so an unreachable one need not hold up the others
		case len(pods) == 1:
			single = append(single, pods[0])
		default:
			busy++
		}
	}
	if w.keep(kept, len(byNode)); surge > 0 {
		w.surgeDaemons(single, surge-busy, want)
	} else {
		w.roll(single, max(1, share(rolling.MaxUnavailable, "1", len(single)+busy, true)), busy, want)
	}
}

// daemonsByNode returns the pods of each node that should have one, and removes the others.
func (w *workload) daemonsByNode(m *pod.Manifest) map[string][]replica {
	needs, byNode := m.Needs(), map[string][]replica{}
	suits := func(n state.Node) bool { return n.Suits(needs) && (m.NodeName() == "" || m.NodeName() == n.Name) }
	for _, n := range w.view.Nodes() {
		if suits(n) {
			byNode[n.Name] = nil
		}
	}
	placed, unplaced := split(w.pods, replica.placed)
	for _, r := range slices.Concat(placed, unplaced) {
		n, ok := w.view.Node(w.daemonNode(r.Name))
		if r.placed() || len(byNode[n.Name]) > 0 {
			n.Taints = nil // a taint only keeps new pods away
		}
		if ok && suits(n) {
			byNode[n.Name] = append(byNode[n.Name], r)
		} else {
			w.remove(r, "no longer selects its node")
		}
	}
	return byNode
}

// daemonNode returns the node in a name from addDaemon.
func (w *workload) daemonNode(name string) string {
	node := strings.TrimPrefix(name, w.object.Name+"-")
	if _, exists := w.view.Node(node); !exists && strings.HasPrefix(name, w.prefix()) {
		_, node, _ = strings.Cut(strings.TrimPrefix(name, w.prefix()), "-")
	}
	return node
}

// addDaemon creates a pod on a node. Without surge, it waits until the previous one has ended.
func (w *workload) addDaemon(node string, surge bool, want template) {
	name := w.object.Name + "-" + node
	for slot := 0; surge && w.taken(name); slot++ {
		name = fmt.Sprintf("%s%d-%s", w.prefix(), slot, node)
	}
	if surge || !slices.ContainsFunc(w.view.PodsAt(node), w.leaving) {
		w.create(want(name))
	}
}

// settleDaemons leaves a node one pod, or an old one that serves while the new one starts.
func (w *workload) settleDaemons(pods []replica, surge bool) []replica {
	switch old, fresh := split(pods, replica.isOutdated); {
	case len(old) == 0 || len(fresh) == 0 || !surge:
		return w.trim(pods, 1, isSurplus)
	case w.available(fresh[0]), !w.serves(old[0]) && !old[0].pod.Stopped:
		return append(fresh, w.trim(old, 0, isReplaced)...)
	default:
		return append(fresh, old...)
	}
}

// surgeDaemons starts new pods beside broken ones, and beside up to limit available ones.
func (w *workload) surgeDaemons(pods []replica, limit int, want template) {
	for _, r := range pods {
		switch {
		case !r.outdated, r.pod.Stopped:
		case !w.serves(r):
			w.addDaemon(w.daemonNode(r.Name), true, want)
		case w.available(r) && limit > 0:
			w.addDaemon(w.daemonNode(r.Name), true, want)
			limit--
		}
	}
}
