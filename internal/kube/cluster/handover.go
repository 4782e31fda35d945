package cluster

import (
	"context"
	"fmt"
	"slices"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/drover-mesh/drover/internal/kube"
)

// steps runs functions until one fails.
func steps(all ...func() error) error {
	for _, step := range all {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}

// swap gives a ReplicaSet or Job the clone in place of the source's Pod. Both ends run it, so neither depends on the other.
func (c *cluster) swap(ctx context.Context, m kube.Move) error {
	owner := metav1.GetControllerOf(m.Pod)
	await := func() error { return c.awaitController(ctx, m, owner) }
	clone, err := c.targetPod(ctx, m)
	switch {
	case err != nil:
	case !alive(clone): // someone has deleted the moved pod, so the workload should replace it
		err = c.release(ctx, m)
	case parked(clone):
		err = steps(
			func() error { return c.holdWorkload(ctx, m, owner) },
			func() error { return c.release(ctx, m) },
			await,
			func() error { return c.adopt(ctx, m, owner) },
		)
	}
	if err != nil {
		return fmt.Errorf("handing pod %s to the %s %s: %w", m.TargetName, owner.Kind, owner.Name, err)
	}
	return steps(await, func() error { return c.unreserve(ctx, m) })
}

// leave takes the source's Pod and one replica from the source cluster's workload.
func (c *cluster) leave(ctx context.Context, m kube.Move) error {
	owner := metav1.GetControllerOf(m.Pod)
	await := func() error { return c.awaitController(ctx, m, owner) }
	w, err := c.workload(ctx, m.Pod.Namespace, m.Workload.Kind, m.Workload.Name, m.Workload.UID)
	if err == nil && w != nil && !scaledFor(w, m.ID) && w.kind != kindStatefulSet { // Begin has reserved a StatefulSet's name
		err = c.holdWorkload(ctx, m, owner)
	}
	if err != nil {
		return err
	}
	return steps(
		func() error { return c.release(ctx, m) },
		await,
		func() error { return c.scale(ctx, m, m.Workload.UID, -1) },
		await,
		func() error { return c.unreserve(ctx, m) },
	)
}

// join gives the clone and one more replica to the target cluster's workload.
func (c *cluster) join(ctx context.Context, m kube.Move) error {
	clone, err := c.targetPod(ctx, m)
	if err != nil {
		return err
	}
	owner, err := c.newController(ctx, m, clone)
	if err != nil {
		return err
	}
	await := func() error {
		if owner == nil {
			return nil
		}
		return c.awaitController(ctx, m, owner)
	}
	// A StatefulSet can't create a second pod, because the clone has its name.
	if owner != nil && owner.Kind != kindStatefulSet && parked(clone) {
		if err := c.holdWorkload(ctx, m, owner); err != nil {
			return err
		}
	}
	return steps(
		func() error { return c.scale(ctx, m, "", +1) },
		await,
		func() error { return c.adopt(ctx, m, owner) },
		await,
		func() error { return c.unreserve(ctx, m) },
	)
}

// newController returns the ReplicaSet or StatefulSet that is to control a clone from another cluster, or nil if either is gone.
func (c *cluster) newController(ctx context.Context, m kube.Move, clone *corev1.Pod) (*metav1.OwnerReference, error) {
	w, err := c.workload(ctx, m.Pod.Namespace, m.Workload.Kind, m.Workload.Name, "")
	if w == nil || !alive(clone) {
		return nil, err
	}
	if w.kind != kindDeployment {
		return w.reference(), nil
	}
	sets, err := c.replicaSets(ctx, w)
	for _, set := range sets {
		if set.template.Labels[appsv1.DefaultDeploymentUniqueLabelKey] == clone.Labels[appsv1.DefaultDeploymentUniqueLabelKey] {
			return set.reference(), nil
		}
	}
	return nil, err
}

// release takes the source's Pod from its workload. Without the tracking finalizer, no Job counts it when it ends.
func (c *cluster) release(ctx context.Context, m kube.Move) error {
	// If the Node is gone, the clone's will do: any controller keeps the workload from adopting the Pod again.
	var node corev1.Node
	for _, name := range []string{m.Source.Node, c.self.Node} {
		if found, err := c.get(ctx, "", name, &node); err != nil {
			return err
		} else if found {
			break
		}
	}
	_, err := c.editPod(ctx, m, c.sourcePod, func(pod *corev1.Pod) bool {
		if parked(pod) || node.UID == "" {
			return false
		}
		setController(pod, nodeReference(&node))
		pod.Finalizers = slices.DeleteFunc(pod.Finalizers, func(name string) bool { return name == batchv1.JobTrackingFinalizer })
		return true
	})
	return err
}

// adopt makes owner the clone's controller. If owner is nil, the clone becomes a bare pod.
func (c *cluster) adopt(ctx context.Context, m kube.Move, owner *metav1.OwnerReference) error {
	_, err := c.editPod(ctx, m, c.targetPod, func(pod *corev1.Pod) bool {
		if !parked(pod) || !alive(pod) {
			return false
		}
		setController(pod, owner)
		if m.Workload.Kind == kindJob {
			pod.Finalizers = append(pod.Finalizers, batchv1.JobTrackingFinalizer)
		}
		return true
	})
	return err
}
