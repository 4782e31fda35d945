package cluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/drover-mesh/drover/internal/kube"
	"github.com/drover-mesh/drover/internal/kube/annotation"
)

// leavingAnnotation, on the source's Pod, is the ID of the move that may delete it. An abort removes it, and the deletion is
// conditional on the Pod's version. So a target that hasn't heard of the abort can't delete the Pod afterwards.
const leavingAnnotation = "drover.dev/leaving"

// createTimeout is how long a deleted pod may still have its name, or count for a ResourceQuota.
const createTimeout = 30 * time.Second

var errSourceDeleted = errors.New("the pod was deleted by someone else")

func (c *cluster) markLeaving(ctx context.Context, m kube.Move) error {
	pod, err := c.editPod(ctx, m, c.sourcePod, func(pod *corev1.Pod) bool {
		metav1.SetMetaDataAnnotation(&pod.ObjectMeta, leavingAnnotation, m.ID)
		return alive(pod)
	})
	if err == nil && !alive(pod) {
		return errSourceDeleted
	}
	return err
}

// freeName deletes the source's Pod object while its processes keep running, and leaves its name reserved.
func (c *cluster) freeName(ctx context.Context, m kube.Move) error {
	pod, err := c.sourcePod(ctx, m)
	if err != nil {
		return err
	}
	if !alive(pod) {
		if deleted, err := c.deletedByMove(ctx, m); deleted || err != nil {
			return err
		}
		return errSourceDeleted
	}
	if err := c.reserveName(ctx, m); err != nil {
		return err
	}
	if err := c.writeReservation(ctx, m, reservation{PodName: m.Pod.Name, Deleted: true}); err != nil {
		return err
	}
	err = retryConflicts(func() error {
		leaving := false
		pod, err := c.editPod(ctx, m, c.sourcePod, func(pod *corev1.Pod) bool {
			leaving = alive(pod) && pod.Annotations[leavingAnnotation] == m.ID
			metav1.SetMetaDataAnnotation(&pod.ObjectMeta, annotation.ReplacedBy, m.ID)
			return leaving
		})
		switch {
		case err != nil:
			return err
		case !alive(pod):
			return errSourceDeleted
		case !leaving:
			return errors.New("the source has aborted the move")
		}
		return c.api.Delete(ctx, pod, client.GracePeriodSeconds(0), client.Preconditions{UID: &pod.UID, ResourceVersion: &pod.ResourceVersion})
	})
	if errors.Is(err, errSourceDeleted) || apierrors.IsNotFound(err) {
		return errors.Join(errSourceDeleted, c.writeReservation(ctx, m, reservation{PodName: m.Pod.Name}))
	}
	return err
}

// keepName undoes a replacement at either end. If the move has deleted the source's Pod, it only reports so: the name then stays
// reserved until Recreate.
func (c *cluster) keepName(ctx context.Context, m kube.Move) (deleted bool, err error) {
	source, err := c.editPod(ctx, m, c.sourcePod, func(pod *corev1.Pod) (changed bool) {
		for _, key := range []string{leavingAnnotation, annotation.ReplacedBy} {
			if alive(pod) && pod.Annotations[key] == m.ID {
				delete(pod.Annotations, key)
				changed = true
			}
		}
		return changed
	})
	if err != nil {
		return false, err
	}
	if source == nil || source.Annotations[annotation.ReplacedBy] == m.ID {
		if deleted, err := c.deletedByMove(ctx, m); deleted || err != nil {
			return deleted, err
		}
	}
	return false, c.unreserve(ctx, m)
}

// Recreate implements [kube.Source].
func (c *cluster) Recreate(ctx context.Context, m kube.Move, id string) (*corev1.Pod, error) {
	deleted, err := c.deletedByMove(ctx, m)
	if deleted {
		err = c.createAgain(ctx, m, id)
	}
	if err != nil {
		return nil, err
	}
	pod, err := c.recreatedPod(ctx, m, id)
	if err == nil && (!alive(pod) || finished(pod)) {
		return nil, kube.ErrPodGone
	}
	return pod, err
}

// ReportBlocked implements [kube.Source].
func (c *cluster) ReportBlocked(ctx context.Context, pod *corev1.Pod, why string) error {
	return client.IgnoreAlreadyExists(c.api.Create(ctx, kube.Warning(pod, c.self.Node, "rollback-blocked", "RollbackBlocked", why)))
}

func (c *cluster) createAgain(ctx context.Context, m kube.Move, id string) error {
	if err := c.removeClone(ctx, m); err != nil {
		return err
	}
	if err := c.eachPart(ctx, m, kube.Part.Abort); err != nil { // the pod needs its volumes back, even if the target is down
		return err
	}
	node, err := c.node(ctx)
	if err != nil {
		return err
	}
	pod := copyPod(m.Pod, m.Pod.Name, c.self.Node, id)
	pinImages(pod, m.Pod, node)
	err = c.createPod(ctx, m, pod)
	if apierrors.HasStatusCause(err, corev1.NamespaceTerminatingCause) || apierrors.IsNotFound(err) {
		return kube.ErrPodGone
	} else if err != nil {
		return err
	}
	// The old copy still runs, so the name stays reserved in case someone deletes the new Pod.
	return c.writeReservation(ctx, m, reservation{PodName: m.Pod.Name})
}

func (c *cluster) recreatedPod(ctx context.Context, m kube.Move, id string) (*corev1.Pod, error) {
	return c.findPod(ctx, m, m.Pod.Name, func(p *corev1.Pod) bool { return createdFor(p, id, c.self.Node) })
}

// Abandon implements [kube.Source].
func (c *cluster) Abandon(ctx context.Context, m kube.Move, id string) error {
	pod, err := c.recreatedPod(ctx, m, id)
	if pod != nil {
		err = c.deletePod(ctx, pod, 0)
	}
	if err != nil {
		return err
	}
	return c.unreserve(ctx, m)
}

// createPod creates a Pod from [copyPod], unless an earlier attempt has.
func (c *cluster) createPod(ctx context.Context, m kube.Move, pod *corev1.Pod) error {
	var last error
	_, err := poll(ctx, createTimeout, func() (bool, error) {
		var existing corev1.Pod
		found, err := c.get(ctx, pod.Namespace, pod.Name, &existing)
		if last = nil; err != nil || found && createdFor(&existing, pod.Annotations[annotation.Move], pod.Spec.NodeName) {
			return true, err
		}
		last = c.api.Create(ctx, pod.DeepCopy())
		transient := apierrors.IsAlreadyExists(last) && !(found && alive(&existing)) || exceedsQuota(last) && m.Replaces()
		return !transient, nil
	})
	if err = errors.Join(err, last); err != nil {
		return fmt.Errorf("creating pod %s in cluster %s: %w", pod.Name, c.self.Cluster, err)
	}
	return nil
}
