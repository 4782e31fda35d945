// Package cluster implements [kube.Cluster]: it checks that a pod can move, creates its Pod object on the target, and hands that to
// the pod's workload.
//
// The target's Pod, the clone, has all labels of the source's. Until the hand-over its controller is its Node, so no workload counts
// or adopts it. The hand-over first takes the source's Pod from the workload and then gives it the clone. The workload never has a
// pod too many, so it deletes none, and a [reservation] keeps it from creating one in between.
package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/drover-mesh/drover/internal/kube"
	"github.com/drover-mesh/drover/internal/kube/annotation"
)

const (
	kindDeployment  = "Deployment"
	kindReplicaSet  = "ReplicaSet"
	kindStatefulSet = "StatefulSet"
	kindJob         = "Job"
	kindNode        = "Node"
)

type cluster struct {
	api   client.Client
	self  kube.Place
	log   *slog.Logger
	parts []kube.Part
}

// New returns the [kube.Cluster] of the node self. It does not contact the API server. The client must not read from a cache.
func New(c client.Client, self kube.Place, log *slog.Logger, parts ...kube.Part) kube.Cluster {
	return &cluster{api: c, self: self, log: log, parts: parts}
}

// eachPart calls all parts, even if one fails.
func (c *cluster) eachPart(ctx context.Context, m kube.Move, method func(kube.Part, context.Context, kube.Move) error) error {
	var errs []error
	for _, part := range c.parts {
		errs = append(errs, method(part, ctx, m))
	}
	return errors.Join(errs...)
}

// get reads an object, and reports whether it exists.
func (c *cluster) get(ctx context.Context, namespace, name string, into client.Object) (bool, error) {
	err := c.api.Get(ctx, client.ObjectKey{Namespace: namespace, Name: name}, into)
	return err == nil, client.IgnoreNotFound(err)
}

// findPod returns the Pod of that name in the move's namespace if it is the wanted one, or else nil.
func (c *cluster) findPod(ctx context.Context, m kube.Move, name string, wanted func(*corev1.Pod) bool) (*corev1.Pod, error) {
	var pod corev1.Pod
	if found, err := c.get(ctx, m.Pod.Namespace, name, &pod); !found || !wanted(&pod) {
		return nil, err
	}
	return &pod, nil
}

// sourcePod returns the Pod that is being moved, or nil if it is gone.
func (c *cluster) sourcePod(ctx context.Context, m kube.Move) (*corev1.Pod, error) {
	return c.findPod(ctx, m, m.Pod.Name, func(p *corev1.Pod) bool { return p.UID == m.Pod.UID && p.Spec.NodeName == m.Source.Node })
}

// targetPod returns the clone, or nil if there is none.
func (c *cluster) targetPod(ctx context.Context, m kube.Move) (*corev1.Pod, error) {
	return c.findPod(ctx, m, m.TargetName, func(p *corev1.Pod) bool { return createdFor(p, m.ID, m.Target.Node) })
}

func createdFor(pod *corev1.Pod, id, node string) bool {
	return pod.Annotations[annotation.Move] == id && pod.Spec.NodeName == node
}

// editPod applies edit to the Pod that find returns, and starts over if another writer came first. It returns the result, or nil
// if there is no such Pod. An edit that changes nothing returns false.
func (c *cluster) editPod(ctx context.Context, m kube.Move, find func(context.Context, kube.Move) (*corev1.Pod, error), edit func(*corev1.Pod) bool) (pod *corev1.Pod, err error) {
	err = retryConflicts(func() error {
		if pod, err = find(ctx, m); pod == nil {
			return err
		}
		before := pod.DeepCopy()
		if !edit(pod) {
			return nil
		}
		return c.patch(ctx, before, pod)
	})
	if apierrors.IsNotFound(err) {
		return nil, nil
	}
	return pod, err
}

// patch writes the changes to an object, unless it was changed since it was read. Fields that this client doesn't know are kept.
func (c *cluster) patch(ctx context.Context, before, after client.Object) error {
	return c.api.Patch(ctx, after, client.MergeFromWithOptions(before, client.MergeFromWithOptimisticLock{}))
}

// deletePod deletes this very Pod, and not a later one of its name.
func (c *cluster) deletePod(ctx context.Context, pod *corev1.Pod, graceSeconds int64) error {
	err := c.api.Delete(ctx, pod, client.GracePeriodSeconds(graceSeconds), client.Preconditions{UID: &pod.UID})
	if err == nil || apierrors.IsNotFound(err) || apierrors.IsConflict(err) {
		return nil
	}
	return fmt.Errorf("deleting pod %s: %w", pod.Name, err)
}

func retryConflicts(try func() error) (err error) {
	for range 10 {
		if err = try(); !apierrors.IsConflict(err) {
			break
		}
	}
	return err
}

// poll calls check until it is done or fails, or until the timeout. It reports whether check was done.
func poll(ctx context.Context, timeout time.Duration, check func() (done bool, err error)) (bool, error) {
	for start := time.Now(); ; {
		if done, err := check(); done || err != nil || time.Since(start) >= timeout {
			return done && err == nil, err
		}
		select {
		case <-ctx.Done():
			return false, context.Cause(ctx)
		case <-time.After(min(50*time.Millisecond+time.Since(start)/20, time.Second)):
		}
	}
}

// asSelector converts a selector. One that is nil or invalid matches nothing.
func asSelector(s *metav1.LabelSelector) labels.Selector {
	selector, err := metav1.LabelSelectorAsSelector(s)
	if err != nil {
		return labels.Nothing()
	}
	return selector
}

func selects(s *metav1.LabelSelector, set map[string]string) bool {
	return asSelector(s).Matches(labels.Set(set))
}

// listPods returns the Pods of a namespace, or of all if it is "", that a selector matches.
func (c *cluster) listPods(ctx context.Context, namespace string, s *metav1.LabelSelector) ([]corev1.Pod, error) {
	if s == nil {
		return nil, nil
	}
	var list corev1.PodList
	err := c.api.List(ctx, &list, client.InNamespace(namespace), client.MatchingLabelsSelector{Selector: asSelector(s)})
	return list.Items, err
}

func finished(pod *corev1.Pod) bool {
	return pod.Status.Phase == corev1.PodSucceeded || pod.Status.Phase == corev1.PodFailed
}

func alive(pod *corev1.Pod) bool { return pod != nil && pod.DeletionTimestamp == nil }
