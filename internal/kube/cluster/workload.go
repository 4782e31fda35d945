package cluster

import (
	"context"
	"fmt"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/drover-mesh/drover/internal/kube"
)

// controllerTimeout bounds each wait for the controller manager.
const controllerTimeout = 20 * time.Second

// workload is a Deployment, ReplicaSet, StatefulSet or Job, with the fields that they share.
type workload struct {
	client.Object
	kind     string
	selector *metav1.LabelSelector
	template *corev1.PodTemplateSpec
	replicas *int32 // points into the object; nil for a Job
	// counted is the number of pods that its controller last saw, and observed means that it has seen the present spec.
	counted  int32
	observed bool
}

func describe(object client.Object) *workload {
	switch w := object.(type) {
	case *appsv1.Deployment:
		return &workload{w, kindDeployment, w.Spec.Selector, &w.Spec.Template, w.Spec.Replicas, w.Status.Replicas, w.Status.ObservedGeneration >= w.Generation}
	case *appsv1.ReplicaSet:
		return &workload{w, kindReplicaSet, w.Spec.Selector, &w.Spec.Template, w.Spec.Replicas, w.Status.Replicas, w.Status.ObservedGeneration >= w.Generation}
	case *appsv1.StatefulSet:
		return &workload{w, kindStatefulSet, w.Spec.Selector, &w.Spec.Template, w.Spec.Replicas, w.Status.Replicas, w.Status.ObservedGeneration >= w.Generation}
	case *batchv1.Job:
		return &workload{w, kindJob, w.Spec.Selector, &w.Spec.Template, nil, w.Status.Active, true}
	}
	return nil
}

// workload reads a workload. It returns nil if there is none, or if uid is set and differs.
func (c *cluster) workload(ctx context.Context, namespace, kind, name string, uid types.UID) (*workload, error) {
	object, ok := map[string]client.Object{
		kindDeployment: &appsv1.Deployment{}, kindReplicaSet: &appsv1.ReplicaSet{}, kindStatefulSet: &appsv1.StatefulSet{}, kindJob: &batchv1.Job{},
	}[kind]
	if !ok {
		return nil, fmt.Errorf("%.64q is not a kind of workload", kind)
	}
	if found, err := c.get(ctx, namespace, name, object); !found || uid != "" && object.GetUID() != uid {
		return nil, err
	}
	return describe(object), nil
}

func (w *workload) String() string { return w.kind + " " + w.GetName() }

// reference returns the reference that the pods of a ReplicaSet or StatefulSet have to it.
func (w *workload) reference() *metav1.OwnerReference {
	return metav1.NewControllerRef(w, appsv1.SchemeGroupVersion.WithKind(w.kind))
}

// replicaSets returns the ReplicaSets of a Deployment.
func (c *cluster) replicaSets(ctx context.Context, deployment *workload) ([]*workload, error) {
	var list appsv1.ReplicaSetList
	err := c.api.List(ctx, &list, client.InNamespace(deployment.GetNamespace()), client.MatchingLabelsSelector{Selector: asSelector(deployment.selector)})
	var sets []*workload
	for i := range list.Items {
		if metav1.IsControlledBy(&list.Items[i], deployment) {
			sets = append(sets, describe(&list.Items[i]))
		}
	}
	return sets, err
}

// awaitController waits until a workload's status shows that its controller has seen its present spec and pods. A controller
// works from caches: without this wait it could act on one change of a hand-over and miss the one before.
func (c *cluster) awaitController(ctx context.Context, m kube.Move, ref *metav1.OwnerReference) error {
	namespace := m.Pod.Namespace
	done, err := poll(ctx, controllerTimeout, func() (bool, error) {
		w, err := c.workload(ctx, namespace, ref.Kind, ref.Name, ref.UID)
		if w == nil || w.GetDeletionTimestamp() != nil {
			return true, err
		}
		if w.kind == kindDeployment || !w.observed {
			return w.observed, nil
		}
		pods, err := c.listPods(ctx, namespace, w.selector)
		var n int32
		for i := range pods {
			if pod := &pods[i]; metav1.IsControlledBy(pod, w) && (w.kind == kindStatefulSet || alive(pod) && !finished(pod)) {
				n++
			}
		}
		return n == w.counted, err
	})
	if err == nil && !done {
		c.log.Warn("the controller manager has not updated a workload's status", "move", m.ID, "kind", ref.Kind, "namespace", namespace, "name", ref.Name)
	}
	return err
}
