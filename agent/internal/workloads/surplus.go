package workloads

import (
	"cmp"
	"slices"
	"strconv"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/drover-mesh/drover/agent/api"
)

// trim removes all but the n pods that are most worth keeping, and returns those that remain. A moving pod remains for now.
func (w *workload) trim(pods []replica, n int, why string) (kept []replica) {
	if len(pods) <= n {
		return pods
	}
	for i, r := range w.byWorth(pods) {
		switch {
		case i < n, r.moving():
			kept = append(kept, r)
		case w.seen.down(r.pod.Node) && !r.outdated && n > 0 && w.status.Desired >= w.object.Status.Desired:
			// Nobody has scaled down, so it has a substitute from an earlier leader. It may return with its memory.
		default:
			w.remove(r, why)
		}
	}
	return kept
}

// worth has the keys by which Kubernetes chooses surplus pods, in their order.
type worth struct {
	replica
	stage          int
	version        string
	cost           int64
	onNode, atSite int // how many worthier pods are there
}

// byWorth returns the pods in reverse order of their removal.
func (w *workload) byWorth(pods []replica) []replica {
	all, listed, introduced := make([]worth, len(pods)), map[string]bool{}, map[string]time.Time{}
	for i, r := range pods {
		t := templateOf(r.Manifest)
		cost, _ := strconv.ParseInt(t.Annotations[corev1.PodDeletionCost], 10, 32) // anything else counts as 0
		all[i], listed[r.UID] = worth{replica: r, stage: w.stage(r), version: t.Labels[versionLabel], cost: cost}, true
		if first, known := introduced[all[i].version]; !known || r.Created.Before(first) {
			introduced[all[i].version] = r.Created
		}
	}
	order := func() {
		slices.SortStableFunc(all, func(a, b worth) int {
			older, version := cmp.Or(a.Created.Compare(b.Created), a.pod.Created.Compare(b.pod.Created)), introduced[b.version].Compare(introduced[a.version])
			if !w.followsKubernetes() {
				return cmp.Or(b.stage-a.stage, older)
			}
			if a.stage == stageServing { // a new leader can't tell yet whether the newer version ever stays ready
				version = -version
			}
			return cmp.Or(b.stage-a.stage, version, cmp.Compare(b.cost, a.cost), a.onNode-b.onNode, a.atSite-b.atSite, a.report.Restarts()-b.report.Restarts(), older)
		})
	}
	// rank numbers the pods of each domain, after the workload's other pods there.
	rank := func(domain func(replica) string, set func(*worth, int)) {
		counts := map[string]int{}
		for _, r := range w.pods {
			if !listed[r.UID] && !r.outdated {
				counts[domain(r)]++
			}
		}
		for i := range all {
			set(&all[i], counts[domain(all[i].replica)])
			counts[domain(all[i].replica)]++
		}
		order()
	}
	order()
	rank(func(r replica) string { return r.pod.Node }, func(p *worth, n int) { p.onNode = n })
	rank(func(r replica) string { n, _ := w.view.Node(r.pod.Node); return n.Site }, func(p *worth, n int) { p.atSite = n })
	sorted := make([]replica, len(all))
	for i, p := range all {
		sorted[i] = p.replica
	}
	return sorted
}

// The stages that a pod goes through.
const (
	stageUnreachable = iota
	stageUnplaced
	stagePending
	stageRunning
	stageServing
	stageAvailable
)

func (w *workload) stage(r replica) int {
	switch {
	case w.seen.down(r.pod.Node):
		return stageUnreachable
	case !r.placed():
		return stageUnplaced
	case !w.followsKubernetes(), w.available(r):
		return stageAvailable
	case r.ready() && w.minReady == 0 && !r.outdated: // one that has just returned with its node is kept instead of its substitute
		return stageAvailable
	case w.serves(r):
		return stageServing
	case r.report.Phase == api.PodPending:
		return stagePending
	}
	return stageRunning
}
