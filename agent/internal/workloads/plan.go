package workloads

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/drover-mesh/drover/agent/internal/node/events"
	"github.com/drover-mesh/drover/agent/pod"
	"github.com/drover-mesh/drover/state"
)

// maxPlanned limits the manifests that one workload writes in one pass, in bytes. The next pass continues.
const maxPlanned = 4 << 20

// A workload collects the changes that one Deployment, StatefulSet, DaemonSet or Job needs now.
type workload struct {
	object state.Object
	view   state.View
	seen   observations
	pods   []replica

	changes state.ChangeObjects // new objects have no UID yet
	planned int                 // bytes in changes
	status  state.ObjectStatus
	events  []events.Event
	err     error
}

// A replica is a Pod object of a workload.
type replica struct {
	state.Object
	pod      state.Pod // zero unless it is placed
	report   report
	outdated bool // the object differs from the template; set by count
}

func (r replica) placed() bool { return r.pod.UID != "" }
func (r replica) moving() bool { return r.pod.Migration != "" }
func (r replica) ready() bool  { return !r.report.readySince.IsZero() && !r.pod.Deleting }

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

// newPod returns a pod made from a template. The caller may change it.
func (w *workload) newPod(template *corev1.PodTemplateSpec, name string) *corev1.Pod {
	t := template.DeepCopy()
	if len(t.Annotations) > 0 {
		sum := sha256.Sum256(fmt.Appendf(nil, "%q", t.Annotations)) // fmt sorts the keys
		t.Annotations[pod.TemplateAnnotations] = hex.EncodeToString(sum[:8])
	}
	return &corev1.Pod{
		TypeMeta:   metav1.TypeMeta{APIVersion: "v1", Kind: string(state.ObjectPod)},
		ObjectMeta: metav1.ObjectMeta{Name: name, Namespace: w.object.Namespace, Labels: t.Labels, Annotations: t.Annotations},
		Spec:       t.Spec,
	}
}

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

// A template returns the manifest that the pod of that name should have, or nil if the pod is exempt from updates.
type template func(name string) *corev1.Pod

// count marks the outdated ones among the pods that the workload keeps, and sets its status.
func (w *workload) count(kept []replica, desired int, want template) {
	s := &w.status
	s.Desired, s.Replicas = desired, len(w.pods)
	for i := range kept {
		r := &kept[i]
		if p := want(r.Name); p != nil {
			r.outdated = !bytes.Equal(w.encode(p), r.Manifest)
		}
		if r.ready() {
			s.Ready++
		}
		if r.current() && !r.outdated {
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

// available reports whether a pod has been ready for long enough. One report is never enough: a container without probes is ready
// for a moment even if it crashes at once.
func (w *workload) available(r replica, minReadySeconds int32) bool {
	return r.current() && r.ready() && w.seen.now.Sub(r.report.readySince) >= time.Duration(max(minReadySeconds, 1))*time.Second
}

// roll updates the first outdated pod, if all others are available. An outdated pod that is not available goes first, so that a
// corrected template repairs a failed update.
func (w *workload) roll(pods []replica, minReadySeconds int32, want template) {
	blocked := len(w.changes.Put)+len(w.changes.Delete) > 0
	var broken, healthy []replica
	settling := false
	for _, r := range pods {
		switch {
		case r.outdated && !r.placed():
			w.put(r.Object, want(r.Name))
			blocked = true
		case r.pod.Stopped, w.seen.lost(r.pod.Node):
		case r.moving(), r.report.UID == "":
			blocked = true
		case !r.outdated:
			blocked = blocked || !w.available(r, minReadySeconds)
		case !r.ready(), !r.current():
			broken = append(broken, r)
		default:
			healthy, settling = append(healthy, r), settling || !w.available(r, minReadySeconds)
		}
	}
	if settling {
		healthy = nil
	}
	if next := slices.Concat(broken, healthy); !blocked && len(next) > 0 {
		w.put(next[0].Object, want(next[0].Name))
	}
}

// or returns the value of an optional count.
func or(n *int32, fallback int) int {
	if n == nil {
		return fallback
	}
	return int(*n)
}
