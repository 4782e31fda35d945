package workloads

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"

	"github.com/drover-mesh/drover/state"
)

func (w *workload) deployment(spec *appsv1.DeploymentSpec) {
	desired := or(spec.Replicas, 1)
	want := func(name string) *corev1.Pod { return w.newPod(&spec.Template, name) }
	kept := w.scaleDown(desired)
	w.count(kept, desired, want)
	outdated := slices.DeleteFunc(slices.Clone(kept), func(r replica) bool { return !r.outdated })
	// The replacement of a single pod already stops it first, and keeps its address.
	recreate := spec.Strategy.Type == appsv1.RecreateDeploymentStrategyType
	switch {
	case spec.Paused && len(outdated) > 0:
		w.status.Reason = "its update is paused"
	case recreate && len(outdated) > 0 && desired > 1:
		for _, r := range outdated {
			w.remove(r, "is recreated")
		}
	case recreate && (len(kept) < desired || len(outdated) > 0) && slices.ContainsFunc(w.view.Pods(), w.leaving):
		w.status.Reason = "its old pods are being removed"
	default:
		w.scaleUp(kept, desired, !recreate, want)
		w.roll(kept, spec.MinReadySeconds, want)
	}
}

// scaleDown removes surplus pods and returns the others. Unplaced pods go first, then the youngest, which have the least state. Pods
// on unreachable nodes are neither counted nor removed, so a substitute stays until the original is back.
func (w *workload) scaleDown(desired int) (kept []replica) {
	var unplaced, placed []replica
	for _, r := range w.pods {
		switch {
		case w.seen.down(r.pod.Node) && desired > 0:
			kept = append(kept, r)
		case r.placed():
			placed = append(placed, r)
		default:
			unplaced = append(unplaced, r)
		}
	}
	slices.SortStableFunc(placed, func(a, b replica) int {
		return cmp.Or(a.Created.Compare(b.Created), a.pod.Created.Compare(b.pod.Created))
	})
	for i, r := range slices.Concat(placed, unplaced) {
		if i < desired {
			kept = append(kept, r)
		} else {
			w.remove(r, "has more pods than it needs")
		}
	}
	return kept
}

// scaleUp creates the missing pods, and optionally substitutes for those of lost nodes. A pod with a failover policy needs none, and
// one with volumes can have none.
func (w *workload) scaleUp(kept []replica, desired int, substitute bool, want template) {
	missing := desired - len(kept)
	for _, r := range kept {
		if substitute && w.seen.lost(r.pod.Node) && r.pod.Failover == state.FailoverNone && len(r.pod.Needs.Volumes) == 0 {
			missing++
		}
	}
	for slot := 0; missing > 0; slot++ {
		if name := fmt.Sprintf("%s%d", w.prefix(), slot); !w.taken(name) {
			w.create(want(name))
			missing--
		}
	}
}

// prefix begins the names of a Deployment's or Job's pods. Names are not random, so that two leaders can't both add a missing pod.
func (w *workload) prefix() string {
	sum := sha256.Sum256([]byte(w.object.UID))
	return fmt.Sprintf("%s-%x-", w.object.Name, sum[:2])
}

// leaving reports whether p is a pod of this workload that is being removed.
func (w *workload) leaving(p state.Pod) bool {
	return p.Deleting && strings.HasPrefix(p.Name, w.prefix())
}
