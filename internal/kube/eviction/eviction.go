// Package eviction makes kubectl drain move the pods that opt in. A validating webhook on pods/eviction creates a Migration, and
// answers 429 until the pod has left. Clients of the eviction API retry after that code, as they do for a disruption budget.
package eviction

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"time"

	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/webhook/admission"

	"github.com/drover-mesh/drover/agent/api/kube/v1alpha1"
	"github.com/drover-mesh/drover/internal/kube"
	"github.com/drover-mesh/drover/internal/kube/annotation"
)

// orEvict is the value of [annotation.OnEviction] that allows a plain eviction. Any other value forbids it, so that a typing
// mistake does not cost a pod its state.
const orEvict = "migrate-or-evict"

const (
	// retryAfter is how long after a failure a pod that must not be evicted tries to move again.
	retryAfter = 30 * time.Second
	// evictWithin is how long after a failure a pod may be evicted without another attempt.
	evictWithin = 5 * time.Minute
	// settleWithin is how long after a move an eviction counts as a repetition, if the source is not cordoned.
	settleWithin = time.Minute
	// keepSeconds is how long a finished Migration stays.
	keepSeconds int32 = 3600
	// decideWithin is less than the webhook's timeout, after which the API server would allow the eviction.
	decideWithin = 8 * time.Second
)

// webhook decides about evictions. It keeps no state, because the API server may ask any agent.
type webhook struct {
	client client.Client // without a cache
	mesh   kube.Viewer
}

// Handle implements [admission.Handler].
func (w webhook) Handle(ctx context.Context, req admission.Request) admission.Response {
	var eviction policyv1.Eviction
	if err := json.Unmarshal(req.Object.Raw, &eviction); err != nil {
		return admission.Errored(http.StatusBadRequest, err)
	}
	var options metav1.DeleteOptions
	if eviction.DeleteOptions != nil {
		options = *eviction.DeleteOptions
	}
	ctx, cancel := context.WithTimeout(ctx, decideWithin)
	defer cancel()
	pod := &corev1.Pod{}
	err := w.client.Get(ctx, client.ObjectKey{Namespace: req.Namespace, Name: req.Name}, pod)
	dryRun := req.DryRun != nil && *req.DryRun || len(options.DryRun) > 0
	pinned := options.Preconditions != nil && options.Preconditions.UID != nil
	switch {
	case apierrors.IsNotFound(err):
		return w.missing(ctx, req.Namespace, req.Name)
	case apierrors.IsForbidden(err) || apierrors.IsUnauthorized(err): // drover is being removed, which must not block evictions
		return admission.Allowed("")
	case err != nil:
		return later("drover could not read the pod: %v", err)
	case pod.Annotations[annotation.OnEviction] == "", pinned && *options.Preconditions.UID != pod.UID:
		return admission.Allowed("")
	case dryRun: // a refusal would make kubectl drain --dry-run=server retry forever
		return admission.Allowed("").WithWarnings(fmt.Sprintf("drover would move pod %s instead of evicting it", pod.Name))
	}
	response, err := w.decide(ctx, pod, pinned)
	if err != nil {
		return later("drover could not start to move the pod: %v", err)
	}
	return response
}

// missing answers for a pod that has no object. A move may be about to create one of that name.
func (w webhook) missing(ctx context.Context, namespace, name string) admission.Response {
	var all v1alpha1.MigrationList
	_ = w.client.List(ctx, &all, client.InNamespace(namespace)) // without them, the API server answers 404 itself
	for _, m := range all.Items {
		if m.Spec.Pod == name && moving(&m) {
			return wait(&m)
		}
	}
	return admission.Allowed("")
}

// decide answers for a pod that has opted in. pinned means that the eviction names the pod's UID.
func (w webhook) decide(ctx context.Context, pod *corev1.Pod, pinned bool) (admission.Response, error) {
	var all v1alpha1.MigrationList
	if err := w.client.List(ctx, &all, client.InNamespace(pod.Namespace)); err != nil {
		return admission.Response{}, err
	}
	name := kube.DerivedName(pod.Name+"-evict", pod.Spec.NodeName)
	var previous, arrival *v1alpha1.Migration // the last attempt to leave this node, and the move that created the pod
	for i := range all.Items {
		switch m := &all.Items[i]; {
		case moving(m) && kube.Involves(m, pod):
			return wait(m), nil
		case m.Status.Phase == v1alpha1.Succeeded && m.Status.PodUID == pod.UID: // only the object is left
			return admission.Allowed(""), nil
		case m.Name == name:
			previous = m
		case m.Status.Phase == v1alpha1.Succeeded && m.Spec.Pod == pod.Name && kube.Created(m, pod):
			arrival = m
		}
	}
	if g, ok := w.mesh.View().Migration(pod.Annotations[annotation.Move]); ok && g.Phase.Open() {
		return later("the pod is still arriving from another cluster"), nil
	}
	if arrival != nil && !pinned {
		if repeated, err := w.repeated(ctx, arrival, pod); repeated || err != nil {
			return deny(http.StatusNotFound, metav1.StatusReasonNotFound, "the pod has left node %s: %s", arrival.Status.Source.Node, arrival.Status.Message), err
		}
	}
	if pod.DeletionTimestamp != nil || pod.Status.Phase == corev1.PodSucceeded || pod.Status.Phase == corev1.PodFailed ||
		pod.Status.Phase == corev1.PodPending && pod.Annotations[annotation.Move] == "" {
		return admission.Allowed(""), nil // nothing runs that could be kept
	}
	if previous != nil {
		if response, ok := afterFailure(previous, pod); ok {
			return response, nil
		}
		if err := w.client.Delete(ctx, previous, client.Preconditions{UID: &previous.UID}); client.IgnoreNotFound(err) != nil {
			return admission.Response{}, err
		}
	}
	m := &v1alpha1.Migration{
		ObjectMeta: metav1.ObjectMeta{Namespace: pod.Namespace, Name: name, Labels: map[string]string{v1alpha1.EvictionLabel: "true"}},
		Spec:       v1alpha1.MigrationSpec{Pod: pod.Name, PodUID: pod.UID, TTLSecondsAfterFinished: new(keepSeconds)},
	}
	err := client.IgnoreAlreadyExists(w.client.Create(ctx, m))
	if apierrors.IsForbidden(err) && pod.Annotations[annotation.OnEviction] == orEvict { // a quota, or the namespace is being deleted
		return admission.Allowed("").WithWarnings(fmt.Sprintf("drover could not move pod %s: %v", pod.Name, err)), nil
	}
	return wait(m), err
}

// repeated reports whether an eviction is meant for the pod's predecessor of the same name. kubectl drain retries by name alone,
// and stops at 404. A drain of the pod's new node has cordoned that node first.
func (w webhook) repeated(ctx context.Context, arrival *v1alpha1.Migration, pod *corev1.Pod) (bool, error) {
	var here, source corev1.Node
	if err := w.client.Get(ctx, client.ObjectKey{Name: pod.Spec.NodeName}, &here); err != nil || here.Spec.Unschedulable {
		return false, client.IgnoreNotFound(err)
	}
	err := w.client.Get(ctx, client.ObjectKey{Name: arrival.Status.Source.Node}, &source)
	return source.Spec.Unschedulable || sinceEnd(arrival) < settleWithin, client.IgnoreNotFound(err)
}

// afterFailure answers if the pod has just failed to move. Otherwise it is time for another attempt.
func afterFailure(m *v1alpha1.Migration, pod *corev1.Pod) (admission.Response, bool) {
	// A rollback can give the pod a new Pod object.
	if m.Status.Phase.OK() || m.Spec.PodUID != pod.UID && !kube.Created(m, pod) {
		return admission.Response{}, false
	}
	why := fmt.Sprintf("drover could not move pod %s (Migration %s): %s", pod.Name, m.Name, kube.Outcome(m))
	if pod.Annotations[annotation.OnEviction] == orEvict {
		return admission.Allowed("").WithWarnings(why), sinceEnd(m) < evictWithin
	}
	return later("%s. It will try again; to evict the pod instead, set %s=%s", why, annotation.OnEviction, orEvict), sinceEnd(m) < retryAfter
}

func moving(m *v1alpha1.Migration) bool { return !m.Spec.DryRun && !m.Status.Phase.Finished() }

func sinceEnd(m *v1alpha1.Migration) time.Duration {
	if m.Status.CompletionTime == nil {
		return time.Since(m.CreationTimestamp.Time)
	}
	return time.Since(m.Status.CompletionTime.Time)
}

func wait(m *v1alpha1.Migration) admission.Response {
	return later("drover is moving the pod; see kubectl drover status -n %s %s", m.Namespace, m.Name)
}

func later(format string, args ...any) admission.Response {
	return deny(http.StatusTooManyRequests, metav1.StatusReasonTooManyRequests, format, args...)
}

func deny(code int32, reason metav1.StatusReason, format string, args ...any) admission.Response {
	response := admission.Denied(fmt.Sprintf(format, args...))
	response.Result.Code, response.Result.Reason = code, reason
	return response
}
