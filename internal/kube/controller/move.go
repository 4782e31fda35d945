package controller

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/api/kube/v1alpha1"
	"github.com/drover-mesh/drover/internal/kube"
	"github.com/drover-mesh/drover/internal/kube/annotation"
	"github.com/drover-mesh/drover/internal/task"
)

const (
	// statusEvery is the shortest time between two writes of a move's progress. Every agent of the cluster receives each.
	statusEvery = 500 * time.Millisecond
	// retryEvery is the pause before a failed request is repeated, and cancelEvery the same for a cancellation.
	retryEvery  = time.Second
	cancelEvery = 100 * time.Millisecond
	// resumeTimeout is how long a restarted agent waits for the mesh to tell the outcome of a move.
	resumeTimeout = 2 * time.Minute
)

// The causes of a cancellation.
var (
	errCancelled  = errors.New("the Migration was deleted")
	errPodDeleted = errors.New("the pod was deleted during the move")
)

// move is a Migration that this agent is carrying out. Its status is kept in memory and written in the background, so that the
// move never waits for the API server.
type move struct {
	node      *node
	migration *v1alpha1.Migration // as it was at the start; read-only
	progress  *progress
	cancelled context.Context // ends when the move is to be cancelled, with the cause
	cancel    context.CancelCauseFunc
}

func newMove(n *node, m *v1alpha1.Migration) *move {
	mv := &move{node: n, migration: m, progress: newProgress(m, n.mesh.View)}
	mv.cancelled, mv.cancel = context.WithCancelCause(context.Background())
	return mv
}

// podDeleted cancels the move if that is its pod, unless the move has deleted the pod itself to reuse its name.
func (mv *move) podDeleted(pod client.Object) {
	m := mv.migration
	if pod.GetUID() == m.Status.PodUID && !strings.HasPrefix(pod.GetAnnotations()[annotation.ReplacedBy], m.MoveID()) {
		mv.cancel(errPodDeleted)
	}
}

// run returns when the final status is written, or when ctx ends. In that case the next agent resumes the Migration.
func (mv *move) run(ctx context.Context) {
	during, stop := context.WithCancel(ctx)
	var helpers sync.WaitGroup
	helpers.Go(func() { mv.publish(during) })
	helpers.Go(func() { mv.forwardCancel(during) })
	err := mv.carryOut(ctx)
	stop()
	helpers.Wait()
	if ctx.Err() != nil {
		return
	}
	if err != nil {
		mv.progress.fail(api.AsError(err), context.Cause(mv.cancelled))
	}
	for first := true; ; first = false {
		if err = mv.write(ctx); err == nil {
			return
		}
		if first {
			mv.node.log.Warn("could not record the result of a Migration; retrying", "move", mv.migration.MoveID(), "migration", client.ObjectKeyFromObject(mv.migration), "error", err)
		}
		if !task.Sleep(ctx, retryEvery) {
			return
		}
	}
}

func (mv *move) carryOut(ctx context.Context) error {
	m := mv.migration
	if queue := mv.queue(); queue != nil {
		select {
		case queue <- struct{}{}:
			defer func() { <-queue }()
		case <-mv.cancelled.Done():
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	r := kube.Request{
		ID: m.MoveID(), Migration: kube.Reference{Name: m.Name, UID: m.UID}, Pod: mv.pod(ctx),
		Cluster: m.Spec.Target.Cluster, Node: m.Spec.Target.Node, NodeSelector: m.Spec.Target.NodeSelector,
		Options: api.MoveOptions{Mode: m.Spec.Mode, Handover: m.Spec.Handover, Group: m.Spec.Group},
	}
	if m.Spec.DowntimeBudget != nil {
		r.Options.Budget = m.Spec.DowntimeBudget.Duration
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if m.Spec.DryRun {
		return mv.dryRun(ctx, r)
	}
	mv.progress.begin(fmt.Sprintf("moving %s from %s", m.Spec.Pod, m.Status.Source))
	for deadline := time.Now().Add(resumeTimeout); ; {
		report, err := mv.node.mesh.Move(ctx, r, mv.progress)
		if err == nil {
			mv.progress.succeed(report)
			return nil
		}
		// An agent that is stopping, or has just started, can't tell what became of the move. That is not its outcome.
		unknown := api.AsError(err).Code == api.Unavailable && (m.Status.Phase == v1alpha1.Running || errors.Is(err, context.Canceled))
		if !unknown || time.Now().After(deadline) || !task.Sleep(ctx, retryEvery) {
			return err
		}
		r.Pod = mv.pod(ctx)
	}
}

func (mv *move) dryRun(ctx context.Context, r kube.Request) error {
	if r.Pod == nil {
		return api.Errorf(api.NotFound, "", "the pod is gone")
	}
	mv.progress.begin("checking whether " + r.Pod.Name + " can move")
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	defer context.AfterFunc(mv.cancelled, stop)()
	result, err := mv.node.mesh.DryRun(ctx, r)
	if err == nil {
		mv.progress.forecast(result)
	}
	return err
}

// queue returns the semaphore that limits moves of this kind, or nil.
func (mv *move) queue() chan struct{} {
	switch {
	case mv.migration.Spec.DryRun:
		return mv.node.dryRuns
	case mv.migration.Labels[v1alpha1.EvictionLabel] != "":
		return mv.node.evictions
	}
	return nil
}

// pod returns the current Pod object. It returns nil if that is going or gone, or the move is cancelled. The mesh then follows
// a move that has begun, and starts none.
func (mv *move) pod(ctx context.Context) *corev1.Pod {
	m, pod := mv.migration, &corev1.Pod{}
	for mv.cancelled.Err() == nil {
		err := mv.node.Get(ctx, client.ObjectKey{Namespace: m.Namespace, Name: m.Spec.Pod}, pod)
		switch {
		case client.IgnoreNotFound(err) != nil:
			if task.Sleep(ctx, retryEvery) {
				continue
			}
		case err != nil || pod.UID != m.Status.PodUID:
		case pod.DeletionTimestamp != nil:
			mv.podDeleted(pod)
		default:
			return pod
		}
		break
	}
	return nil
}

// forwardCancel repeats the cancellation, because the mesh ignores it until the move has begun.
func (mv *move) forwardCancel(ctx context.Context) {
	select {
	case <-mv.cancelled.Done():
	case <-ctx.Done():
	}
	for ctx.Err() == nil {
		mv.node.mesh.Cancel(mv.migration.MoveID())
		task.Sleep(ctx, cancelEvery)
	}
}

// publish writes the progress whenever it has changed, until ctx ends.
func (mv *move) publish(ctx context.Context) {
	for {
		select {
		case <-mv.progress.changed:
		case <-ctx.Done():
			return
		}
		// A write wakes the API server and every agent, which may need the cores of the dump or the restore.
		if mv.progress.paused() && !task.Sleep(ctx, statusEvery) {
			return
		}
		if mv.write(ctx) != nil {
			mv.progress.touch()
		}
		task.Sleep(ctx, statusEvery)
	}
}

// write copies the status to the API server, and records events for what is new in it.
func (mv *move) write(ctx context.Context) error {
	m := &v1alpha1.Migration{}
	if err := mv.node.Get(ctx, client.ObjectKeyFromObject(mv.migration), m); err != nil || m.UID != mv.migration.UID {
		return client.IgnoreNotFound(err)
	}
	before := m.Status
	if before.Phase.Finished() {
		return nil
	}
	m.Status = mv.progress.snapshot()
	if err := mv.node.Status().Update(ctx, m); err != nil {
		return client.IgnoreNotFound(err)
	}
	for _, warning := range m.Status.Warnings[min(len(before.Warnings), len(m.Status.Warnings)):] {
		mv.node.events.Event(m, corev1.EventTypeWarning, "NotPreserved", warning)
	}
	if m.Status.Phase != before.Phase {
		mv.node.announce(m)
	}
	return nil
}
