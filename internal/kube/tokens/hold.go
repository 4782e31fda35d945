package tokens

import (
	"context"
	"errors"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/util/retry"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/controller/controllerutil"
)

const (
	// Finalizer holds a moved pod's old Pod object while its token is in use. A label of the same name finds such objects.
	Finalizer = "drover.dev/token"
	// holdTime is a little more than the minute for which the API server accepts the token of a Pod that is being deleted.
	holdTime = 65 * time.Second
)

func dropHold(pod *corev1.Pod) {
	controllerutil.RemoveFinalizer(pod, Finalizer)
	delete(pod.Labels, Finalizer)
}

// setHold adds or removes the finalizer, if that very Pod object still exists.
func (k *Keeper) setHold(ctx context.Context, of *corev1.Pod, held bool) error {
	err := retry.RetryOnConflict(retry.DefaultBackoff, func() error {
		var pod corev1.Pod
		if err := k.client.Get(ctx, client.ObjectKeyFromObject(of), &pod); err != nil {
			return err
		}
		if pod.UID != of.UID || controllerutil.ContainsFinalizer(&pod, Finalizer) == held || held && pod.DeletionTimestamp != nil {
			return nil
		}
		patch := client.MergeFromWithOptions(pod.DeepCopy(), client.MergeFromWithOptimisticLock{})
		if held {
			controllerutil.AddFinalizer(&pod, Finalizer)
			metav1.SetMetaDataLabel(&pod.ObjectMeta, Finalizer, "held")
		} else {
			dropHold(&pod)
		}
		return k.client.Patch(ctx, &pod, patch)
	})
	if client.IgnoreNotFound(err) != nil {
		return fmt.Errorf("changing the finalizer %s of pod %s/%s: %w", Finalizer, of.Namespace, of.Name, err)
	}
	return nil
}

// freeName releases an old Pod object whose name a returning pod needs.
func (k *Keeper) freeName(ctx context.Context, pod *corev1.Pod) error {
	var old corev1.Pod
	if err := k.client.Get(ctx, client.ObjectKeyFromObject(pod), &old); err != nil || old.DeletionTimestamp == nil {
		return client.IgnoreNotFound(err)
	}
	return k.setHold(ctx, &old, false)
}

// releasePods releases the Pod objects that have been held long enough, on any node: theirs may be gone.
func (k *Keeper) releasePods(ctx context.Context, s *schedule) error {
	var pods corev1.PodList
	if err := k.client.List(ctx, &pods, client.HasLabels{Finalizer}); err != nil {
		return err
	}
	var errs []error
	for i := range pods.Items {
		pod := &pods.Items[i]
		if pod.DeletionTimestamp == nil {
			if k.isMine(pod) {
				s.due(s.now.Add(retryInterval))
			}
			continue
		}
		requested := pod.DeletionTimestamp.Time
		if grace := pod.DeletionGracePeriodSeconds; grace != nil {
			requested = requested.Add(-time.Duration(*grace) * time.Second)
		}
		if s.due(requested.Add(holdTime)) {
			errs = append(errs, k.setHold(ctx, pod, false))
		}
	}
	return errors.Join(errs...)
}
