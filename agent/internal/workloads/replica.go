package workloads

import (
	"cmp"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/drover-mesh/drover/state"
)

// A replica is a Pod object of a workload.
type replica struct {
	state.Object
	pod      state.Pod // zero unless it is placed
	report   report
	outdated bool        // the object differs from the template; set by compare
	amended  *corev1.Pod // what it should be, if only its disk limits differ
}

func (r replica) placed() bool { return r.pod.UID != "" }
func (r replica) moving() bool { return r.pod.Migration != "" }
func (r replica) ready() bool {
	return !r.report.readySince.IsZero() && !r.pod.Deleting && !r.pod.Stopped
}
func (r replica) isOutdated() bool { return r.outdated }

// current reports whether the placed pod matches the object.
func (r replica) current() bool { return r.pod.Object == r.Version() }

// problem returns what the workload waits for in this pod, or "".
func (r replica) problem() string {
	switch {
	case !r.current():
		return cmp.Or(r.Status.Reason, "it is being created")
	case r.moving() && (r.outdated || !r.ready()):
		return "it is moving"
	case r.report.UID == "":
		return "node " + r.pod.Node + " has not reported on it"
	case !r.ready():
		return cmp.Or(r.report.Reason, "it is "+strings.ToLower(string(r.report.Phase))+", and not ready")
	}
	return ""
}

// available reports whether a pod has been ready for long enough. One report is never enough: a container without probes is ready
// for a moment even if it crashes at once.
func (w *workload) available(r replica) bool {
	return r.current() && r.ready() && w.seen.now.Sub(r.report.readySince) >= time.Duration(max(w.minReady, 1))*time.Second
}

// serves reports whether a pod may have clients. Services also use a pod whose node is too busy to answer the leader.
func (w *workload) serves(r replica) bool {
	return r.ready() || r.report.UID == "" && !w.seen.down(r.pod.Node) && w.view.PodReady(r.pod.UID)
}

// split returns the pods that match, and the others.
func split(pods []replica, matches func(replica) bool) (yes, no []replica) {
	return slices.DeleteFunc(slices.Clone(pods), func(r replica) bool { return !matches(r) }), slices.DeleteFunc(slices.Clone(pods), matches)
}

func countOf(pods []replica, matches func(replica) bool) (n int) {
	for _, r := range pods {
		if matches(r) {
			n++
		}
	}
	return n
}
