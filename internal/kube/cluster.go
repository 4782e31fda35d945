package kube

import (
	"context"
	"errors"

	corev1 "k8s.io/api/core/v1"
)

// ErrPodGone means that the Pod object from [Source.Recreate] will never run.
var ErrPodGone = errors.New("its new Pod object was deleted, or the kubelet has rejected it")

// Cluster makes the changes to API objects that a move needs. No method is called while the pod is frozen for its dump.
//
// Methods that change something are idempotent and keep no state in memory. Abort, Recreate, Retire, Discard and Activate are
// repeated until they succeed, also by a restarted agent, so they must not fail because someone has deleted an object.
type Cluster interface {
	Source
	Target
}

// Source is the source cluster's part of a move.
type Source interface {
	// Plan fills in the rest of m, and checks that the pod may leave. It changes no object.
	Plan(ctx context.Context, m *Move) (Findings, error)
	// Begin runs after preflight, before any data is sent. Abort or Retire undoes it.
	Begin(ctx context.Context, m Move) error
	// Disrupt counts a restart of the pod against its PodDisruptionBudgets, or says why one of them forbids it.
	Disrupt(ctx context.Context, m Move, dryRun bool) (refusal string, err error)
	// Abort undoes what the move has changed here, after the pod has resumed. If the move has deleted the source's Pod object
	// and that has not been created again, it only reports so.
	Abort(ctx context.Context, m Move) (deleted bool, err error)
	// Recreate creates the deleted Pod object again on the source node, marked with id as [annotation.Move]. It does so
	// only once: if that object has gone since, it returns [ErrPodGone]. No other pod gets the name until the next Abort.
	Recreate(ctx context.Context, m Move, id string) (*corev1.Pod, error)
	// ReportBlocked records an event that says why the pod can't go into the object that Recreate has returned.
	ReportBlocked(ctx context.Context, pod *corev1.Pod, why string) error
	// Abandon gives up a pod that can't be restored after all. It deletes what Recreate has created, if anything.
	Abandon(ctx context.Context, m Move, id string) error
	// Retire removes the source's Pod object, so that its workload starts no replacement and counts no failure. The pod runs on
	// the target by then. Retire does not wait for the kubelet. It may run before, after or during [Target.Activate].
	Retire(ctx context.Context, m Move) error
}

// Target is the target cluster's part of a move.
type Target interface {
	// Check checks that this cluster and node accept the pod. It changes no object.
	Check(ctx context.Context, m Move) (Findings, error)
	// Prepare runs when the move begins, before any data is sent.
	Prepare(ctx context.Context, m Move) error
	// Create creates the target's Pod object, after deleting the source's if [Move.Replaces]. It returns when the kubelet has
	// started all containers, which are only placeholders so far, or with the reason why it won't.
	Create(ctx context.Context, m Move) error
	// Discard removes what Prepare and Create have made. It may run before, after or during [Source.Abort].
	Discard(ctx context.Context, m Move) error
	// Activate hands the Pod object to its workload, and binds its claims. The pod runs here by then.
	Activate(ctx context.Context, m Move) error
}

// Part is one concern of a [Cluster], such as claims or tokens. Its methods are called by those of the same name.
type Part interface {
	Plan(ctx context.Context, m *Move) (Findings, error)
	Begin(ctx context.Context, m Move) error
	Abort(ctx context.Context, m Move) error
	Retire(ctx context.Context, m Move) error

	Check(ctx context.Context, m Move) (Findings, error)
	// Create runs just before pod is created, and may change it.
	Create(ctx context.Context, m Move, pod *corev1.Pod) error
	Discard(ctx context.Context, m Move) error
	Activate(ctx context.Context, m Move) error
}
