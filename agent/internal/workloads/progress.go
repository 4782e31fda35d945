package workloads

import (
	"fmt"
	"strings"

	appsv1 "k8s.io/api/apps/v1"

	"github.com/drover-mesh/drover/agent/internal/node/events"
)

// defaultProgressDeadline is Kubernetes', in seconds.
const defaultProgressDeadline = 600

// watchProgress reports a Deployment as failed if a change to it stalls. The controller keeps trying. Started in the status is the
// last progress, so the deadline survives a change of leader.
func (w *workload) watchProgress(spec *appsv1.DeploymentSpec) {
	now, before := &w.status, w.object.Status
	switch {
	case !w.followsKubernetes(), now.Phase == Ready, spec.Paused:
		return
	case before.ObservedGeneration != w.object.Generation:
		now.Started = w.seen.now
	case before.Started.IsZero(): // the change was complete, and a pod has failed since
		return
	case now.Updated > before.Updated, now.Replicas < before.Replicas, before.Started.After(w.seen.now),
		now.Ready > before.Ready && countOf(w.pods, func(r replica) bool { return r.ready() && r.report.Restarts() == 0 }) > before.Ready: // not a crash loop
		now.Started = w.seen.now
	default:
		now.Started = before.Started
	}
	deadline := or(spec.ProgressDeadlineSeconds, defaultProgressDeadline)
	if least := int(spec.MinReadySeconds); deadline <= least { // Kubernetes refuses that, but earlier releases did not
		deadline = least + defaultProgressDeadline
	}
	if w.seen.now.Sub(now.Started).Seconds() <= float64(deadline) {
		return
	}
	now.Phase, now.Reason = Failed, strings.TrimSuffix(fmt.Sprintf("no progress within its progressDeadlineSeconds of %d: %s", deadline, now.Reason), ": ")
	if before.Phase != Failed {
		w.events = append(w.events, events.Event{
			Type: events.Warning, Reason: "ProgressDeadlineExceeded", Object: w.object.Key(), Series: w.object.UID,
			Message: fmt.Sprintf("%s: %s", w.object.Key(), now.Reason),
		})
	}
}
