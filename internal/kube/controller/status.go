package controller

import (
	"cmp"
	"context"
	"strings"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/record"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/controller/controllerutil"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/api/kube/v1alpha1"
	"github.com/drover-mesh/drover/state"
)

// Limits that keep a status far below the size that etcd accepts.
const (
	maxText  = 1024 // bytes of a message
	maxItems = 64   // steps, warnings or refusals
)

// store reads and writes Migrations without a cache.
type store struct {
	client.Client
	events record.EventRecorder
}

// finish gives a Migration its final phase. It fails if m is out of date, so it never overwrites an agent's claim.
func (s store) finish(ctx context.Context, m *v1alpha1.Migration, phase v1alpha1.Phase, reason v1alpha1.Reason, message, fix string) error {
	setPhase(&m.Status, phase, reason, message)
	m.Status.Fix = fix
	if err := s.Status().Update(ctx, m); err != nil {
		return err
	}
	s.announce(m)
	return nil
}

// announce records the phase of m as an event.
func (s store) announce(m *v1alpha1.Migration) {
	kind := corev1.EventTypeNormal
	if m.Status.Phase.Finished() && !m.Status.Phase.OK() {
		kind = corev1.EventTypeWarning
	}
	s.events.Event(m, kind, string(m.Status.Reason), m.Status.Message)
}

// setFinalizer adds or removes the finalizer, and fails if m is out of date. An update would write the immutable spec again,
// with its duration in another notation.
func (s store) setFinalizer(ctx context.Context, m *v1alpha1.Migration, present bool) error {
	change := controllerutil.RemoveFinalizer
	if present {
		change = controllerutil.AddFinalizer
	}
	patch := client.MergeFromWithOptions(m.DeepCopy(), client.MergeFromWithOptimisticLock{})
	if !change(m, v1alpha1.Finalizer) {
		return nil
	}
	return s.Patch(ctx, m, patch)
}

// ignoreStale drops the error of a write to an object that has changed or gone. Its watch event starts another reconciliation.
func ignoreStale(err error) error {
	if apierrors.IsConflict(err) {
		return nil
	}
	return client.IgnoreNotFound(err)
}

// setPhase sets the phase and all that follows from it.
func setPhase(s *v1alpha1.MigrationStatus, phase v1alpha1.Phase, reason v1alpha1.Reason, message string) {
	s.Phase, s.Reason, s.Message = phase, reason, clip(message)
	s.StartTime = cmp.Or(s.StartTime, new(metav1.Now()))
	if phase.Finished() {
		s.Step, s.CompletionTime = "", new(metav1.Now())
	}
	set := func(kind string, holds bool) {
		status := metav1.ConditionFalse
		if holds {
			status = metav1.ConditionTrue
		}
		meta.SetStatusCondition(&s.Conditions, metav1.Condition{Type: kind, Status: status, Reason: string(reason), Message: s.Message})
	}
	set(v1alpha1.ConditionProgressing, !phase.Finished())
	set(v1alpha1.ConditionComplete, phase.OK())
	set(v1alpha1.ConditionFailed, phase.Finished() && !phase.OK())
}

// setError records the error of a move as its outcome.
func setError(s *v1alpha1.MigrationStatus, e *api.Error) {
	phase, reason := v1alpha1.Failed, v1alpha1.ReasonError
	switch e.Code {
	case api.FailedPrecondition, api.AlreadyExists, api.PermissionDenied:
		phase, reason = v1alpha1.Refused, v1alpha1.ReasonCannotMove
	case api.InvalidArgument:
		phase, reason = v1alpha1.Refused, v1alpha1.ReasonInvalid
	case api.NotFound:
		phase, reason = v1alpha1.Refused, v1alpha1.ReasonNotFound
	case api.Unavailable:
		reason = v1alpha1.ReasonUnavailable
	case api.Aborted, api.Canceled:
		reason = v1alpha1.ReasonRolledBack
	}
	refusals := e.Refusals
	for _, v := range e.Violations {
		refusals = append(refusals, api.Refusal{Node: v.Field, Reason: v.Why})
	}
	s.Fix, s.Refusals = clip(e.Cure), nil
	for _, r := range refusals[:min(len(refusals), maxItems)] {
		s.Refusals = append(s.Refusals, v1alpha1.Refusal{Subject: clip(r.Who()), Reason: clip(r.Reason), Fix: clip(r.Cure)})
	}
	setPhase(s, phase, reason, cmp.Or(e.Why, e.Error()))
}

func clip(text string) string {
	if len(text) <= maxText {
		return text
	}
	return strings.ToValidUTF8(text[:maxText-len("...")], "") + "..."
}

// placeOf returns the Kubernetes name of a node of the mesh.
func placeOf(view state.View, node string) v1alpha1.Place {
	if n, ok := view.Node(node); ok && n.Kubernetes != nil {
		return v1alpha1.Place{Cluster: n.Kubernetes.Cluster, Node: n.Kubernetes.Name}
	}
	return v1alpha1.Place{Node: node}
}

// lastAttempt returns the mesh's record of a move. A move that starts again gets a suffix to its ID.
func lastAttempt(view state.View, id string) (last state.Migration, found bool) {
	for _, g := range view.Migrations() {
		if strings.HasPrefix(g.ID, id) {
			last, found = g, true
		}
	}
	return last, found
}

// setMoved records that the pod of m runs on the target.
func setMoved(s *v1alpha1.MigrationStatus, m *v1alpha1.Migration, view state.View) {
	if g, ok := lastAttempt(view, m.MoveID()); ok {
		s.Target = placeOf(view, g.Target)
		if pod, ok := view.PodByUID(g.UID); ok && pod.Kubernetes != nil {
			s.TargetPod = pod.Kubernetes.Name
		}
	}
	message := m.Spec.Pod + " runs on " + s.Target.String()
	if s.TargetPod != "" && s.TargetPod != m.Spec.Pod {
		message += " as " + s.TargetPod
	}
	setPhase(s, v1alpha1.Succeeded, v1alpha1.ReasonMoved, message)
}
