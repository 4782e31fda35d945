package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/workloads"
	"github.com/drover-mesh/drover/state"
)

// startTime is how long a new pod of an update or a Job may take to start. Without a limit, a stuck update would never show.
const startTime = 2 * time.Minute

type strategy struct {
	Type          string `json:"type"`
	RollingUpdate struct {
		MaxUnavailable *intstr.IntOrString `json:"maxUnavailable"`
	} `json:"rollingUpdate"`
}

// workloadManifest is what this package reads of any kind of workload.
type workloadManifest struct {
	Spec struct {
		Strategy       strategy    `json:"strategy"`
		UpdateStrategy strategy    `json:"updateStrategy"`
		Template       podManifest `json:"template"`
	} `json:"spec"`
}

func (k *check) workloads() {
	for _, o := range slices.Concat(k.view.Objects(state.ObjectDeployment), k.view.Objects(state.ObjectStatefulSet), k.view.Objects(state.ObjectDaemonSet)) {
		s := o.Status
		ready, starting := k.count(o)
		what := fmt.Sprintf("%s has %d of %d pods ready", o.Key(), ready, s.Desired)
		switch missing := s.Desired - ready; {
		case s.Phase == workloads.Failed && s.ObservedGeneration == o.Generation:
			k.add(o.Key(), api.UnhealthyFailed, what+", and its rollout has failed", s.Reason)
		case s.Desired == 0:
			k.idle = append(k.idle, o)
		case missing > 0 && (ready == 0 || missing > starting || missing > mayMiss(o)):
			k.add(o.Key(), api.UnhealthyShortOfPods, what, s.Reason)
		}
	}
	k.jobs()
}

// count returns how many pods of a workload are ready. If too few are, it also counts those that are only starting.
func (k *check) count(w state.Object) (ready, starting int) {
	if w.Status.Ready >= w.Status.Desired || k.view.FeatureLevel() < state.LevelNetwork {
		return w.Status.Ready, 0
	}
	pods := k.view.ObjectsOwnedBy(w.Key())
	for _, o := range pods { // the status also lacks the pods of an agent that restarts
		switch p, placed := k.view.Pod(o.QualifiedName()); {
		case k.serves(p):
			ready++
		case !placed && (k.young(o.Created) || beingCreated(o)),
			placed && !k.lost[p.Node] && !p.Stopped && (k.young(p.Created) || p.Deleting):
			starting++
		}
	}
	if w.Kind == state.ObjectStatefulSet { // a surplus member does not stand in for another
		ready = max(0, ready-max(0, len(pods)-w.Status.Desired))
	}
	return ready, starting
}

// beingCreated reports whether nothing but its predecessor has kept a pod from a node. A pod that is replaced in place keeps its object's age.
func beingCreated(o state.Object) bool {
	return o.Status.Reason == "" || strings.HasPrefix(o.Status.Reason, "the previous pod is being removed")
}

// young allows for a clock that has dated a pod ahead.
func (k *check) young(created time.Time) bool { return k.now.Sub(created).Abs() < startTime }

// mayMiss returns how many pods a rolling update may leave unavailable now.
func mayMiss(w state.Object) int {
	spec := decode[workloadManifest](w.Manifest).Spec
	s, fallback := spec.UpdateStrategy, intstr.FromInt32(1)
	if w.Kind == state.ObjectDeployment {
		if s, fallback = spec.Strategy, intstr.FromString("25%"); w.Status.Started.IsZero() { // its last change is complete
			return 0
		}
	}
	if w.Generation == 1 || cmp.Or(s.Type, "RollingUpdate") != "RollingUpdate" {
		return 0
	}
	// Apply refuses a value that is neither a number nor a percentage.
	n, _ := intstr.GetScaledValueFromIntOrPercent(cmp.Or(s.RollingUpdate.MaxUnavailable, &fallback), w.Status.Desired, w.Kind == state.ObjectDaemonSet)
	return n
}

// jobs reports the Jobs that have failed, and those with a pod that can't run.
func (k *check) jobs() {
	jobs := k.view.Objects(state.ObjectJob)
	superseded := supersededIn(jobs)
	for _, o := range jobs {
		switch s := o.Status; {
		case s.Phase == workloads.Failed && !superseded(o):
			k.add(o.Key(), api.UnhealthyFailed, o.Key().String()+" has failed", s.Reason)
		case s.Replicas == 0:
			k.idle = append(k.idle, o)
		case slices.ContainsFunc(k.view.ObjectsOwnedBy(o.Key()), k.stranded):
			k.add(o.Key(), api.UnhealthyShortOfPods, o.Key().String()+" has a pod that can't run", s.Reason)
		}
	}
}

// supersededIn returns a test for whether a later Job of the same CronJob has ended. A CronJob keeps its last failure for ever.
func supersededIn(jobs []state.Object) func(state.Object) bool {
	lastEnd := map[state.ObjectKey]time.Time{}
	for _, o := range jobs {
		if o.Owner.Kind != "" && o.Status.Finished.After(lastEnd[o.Owner]) {
			lastEnd[o.Owner] = o.Status.Finished
		}
	}
	return func(o state.Object) bool {
		return !o.Status.Finished.IsZero() && o.Status.Finished.Before(lastEnd[o.Owner])
	}
}

// stranded reports whether an unfinished pod is on a lost node, or has long had none.
func (k *check) stranded(o state.Object) bool {
	p, placed := k.view.Pod(o.QualifiedName())
	return o.Status.Finished.IsZero() && (k.lost[p.Node] || !placed && !k.young(o.Created))
}
