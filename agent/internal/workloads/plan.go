package workloads

import (
	"cmp"
	"encoding/json"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/drover-mesh/drover/agent/internal/node/events"
	"github.com/drover-mesh/drover/state"
)

// maxPlanned limits the manifests that one workload writes in one pass, in bytes. The next pass continues.
const maxPlanned = 4 << 20

// A workload collects the changes that one Deployment, StatefulSet, DaemonSet or Job needs now.
type workload struct {
	object   state.Object
	view     state.View
	seen     observations
	pods     []replica
	minReady int32 // seconds

	changes state.ChangeObjects // new objects have no UID yet
	planned int                 // bytes in changes
	status  state.ObjectStatus
	events  []events.Event
	err     error
}

// plan decides what a workload needs. It has no side effects.
func plan(v state.View, o state.Object, seen observations) *workload {
	w := &workload{object: o, view: v, seen: seen, status: state.ObjectStatus{Phase: Progressing}}
	for _, owned := range v.ObjectsOwnedBy(o.Key()) {
		r := replica{Object: owned}
		if p, ok := v.Pod(owned.QualifiedName()); ok && p.Object.UID == owned.UID {
			if r.pod = p; seen.pods[p.UID].Epoch == p.Epoch {
				r.report = seen.pods[p.UID]
			}
		}
		w.pods = append(w.pods, r)
	}
	switch o.Kind {
	case state.ObjectDeployment:
		decode(w, w.deployment)
	case state.ObjectStatefulSet:
		decode(w, w.statefulSet)
	case state.ObjectDaemonSet:
		decode(w, w.daemonSet)
	default:
		decode(w, w.job)
	}
	if w.err != nil {
		return &workload{status: state.ObjectStatus{Phase: Progressing, Reason: w.err.Error()}}
	}
	return w
}

// decode passes the workload's spec to the planner of its kind.
func decode[Spec any](w *workload, planner func(*Spec)) {
	var manifest struct {
		Spec Spec `json:"spec"`
	}
	if w.err = json.Unmarshal(w.object.Manifest, &manifest); w.err == nil {
		planner(&manifest.Spec)
	}
}

// followsKubernetes is false while older agents may lead. They replace one pod at a time, in place.
func (w *workload) followsKubernetes() bool { return w.view.FeatureLevel() >= state.LevelWorkloads }

func (w *workload) encode(o metav1.Object) []byte {
	data, err := json.Marshal(o)
	w.err = cmp.Or(w.err, err)
	return data
}

func (w *workload) exists(kind state.ObjectKind, name string) bool {
	_, ok := w.view.Object(state.ObjectKey{Kind: kind, Namespace: w.object.Namespace, Name: name})
	return ok
}

// taken reports whether a Pod object or a placed pod has that name.
func (w *workload) taken(name string) bool {
	_, placed := w.view.Pod(state.QualifiedName(w.object.Namespace, name))
	return placed || w.exists(state.ObjectPod, name)
}

// terminating reports whether a pod of that name is being removed.
func (w *workload) terminating(name string) bool {
	p, _ := w.view.Pod(state.QualifiedName(w.object.Namespace, name))
	return p.Deleting
}

func (w *workload) put(o state.Object, manifest metav1.Object) {
	if w.planned < maxPlanned {
		o.Namespace, o.Name, o.Manifest, o.Created = w.object.Namespace, manifest.GetName(), w.encode(manifest), w.seen.now
		w.planned += len(o.Manifest)
		w.changes.Put = append(w.changes.Put, o)
	}
}

func (w *workload) create(p *corev1.Pod) {
	if w.taken(p.Name) {
		w.status.Reason = "waiting until the other pod called " + p.Name + " is removed"
		return
	}
	w.put(state.Object{Kind: state.ObjectPod, Owner: w.object.Key()}, p)
}

// remove deletes a pod, unless it is moving. A later pass deletes it then.
func (w *workload) remove(r replica, why string) {
	if !r.moving() {
		w.changes.Delete = append(w.changes.Delete, state.ObjectRef{Key: r.Key(), UID: r.UID, Generation: r.Generation})
		w.events = append(w.events, events.Event{Type: events.Normal, Reason: "Removing", Pod: r.QualifiedName(), Message: fmt.Sprintf("%s %s", w.object.Key(), why)})
	}
}

// keep amends the pods that the workload keeps, and sets its status from them.
func (w *workload) keep(kept []replica, desired int) {
	w.amend(kept)
	s := &w.status
	s.Desired, s.Replicas = desired, len(kept)+len(w.changes.Delete)
	for _, r := range kept {
		if r.ready() {
			s.Ready++
		}
		if r.current() && !r.outdated && r.amended == nil {
			s.Updated++
		}
		if why := r.problem(); why != "" && s.Reason == "" {
			s.Reason = "pod " + r.QualifiedName() + ": " + why
		}
	}
	if s.Ready == desired && s.Updated == desired && s.Replicas == desired {
		s.Phase = Ready
	}
}

// share returns a number of pods that is given as such, or as a percentage of total.
func share(n *intstr.IntOrString, fallback string, total int, roundUp bool) int {
	pods, _ := intstr.GetScaledValueFromIntOrPercent(cmp.Or(n, new(intstr.Parse(fallback))), total, roundUp) // it was validated
	return pods
}

// or returns the value of an optional count.
func or(n *int32, fallback int) int {
	if n == nil {
		return fallback
	}
	return int(*n)
}
