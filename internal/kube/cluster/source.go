package cluster

import (
	"context"
	"fmt"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/drover-mesh/drover/internal/kube"
)

// readyTimeout is how long the source's Pod stays an endpoint of its Services while the clone is not Ready.
const readyTimeout = 10 * time.Second

// retireGraceSeconds is not 0, so that the kubelet unmounts the volumes before the source's Pod disappears.
const retireGraceSeconds = 1

// Plan implements [kube.Source].
func (c *cluster) Plan(ctx context.Context, m *kube.Move) (kube.Findings, error) {
	f := checkMovable(m.Pod)
	m.Workload = nil
	if owner := metav1.GetControllerOf(m.Pod); owner != nil && supported(owner) {
		if err := c.planWorkload(ctx, m, owner, &f); err != nil {
			return f, fmt.Errorf("reading the %s %s: %w", owner.Kind, owner.Name, err)
		}
	}
	m.TargetName = targetName(*m)
	f.Add(checkFinalizers(*m))
	if err := c.planNetworkPolicies(ctx, m, &f); err != nil {
		return f, err
	}
	if m.Workload != nil || m.Replaces() {
		if err := c.checkPolicy(ctx, &f); err != nil {
			return f, err
		}
	}
	for _, part := range c.parts {
		found, err := part.Plan(ctx, m)
		if f.Add(found); err != nil {
			return f, err
		}
	}
	return f, nil
}

func (c *cluster) planWorkload(ctx context.Context, m *kube.Move, owner *metav1.OwnerReference, f *kube.Findings) error {
	m.Workload = &kube.Workload{Kind: owner.Kind, Reference: kube.Reference{Name: owner.Name, UID: owner.UID}}
	direct, err := c.workload(ctx, m.Pod.Namespace, owner.Kind, owner.Name, owner.UID)
	if err != nil {
		return err
	}
	if direct == nil || direct.GetDeletionTimestamp() != nil {
		f.Refuse(fmt.Sprintf("the pod's %s %s is being deleted", owner.Kind, owner.Name), "let the pod end with it")
		return nil
	}
	switch w := direct.Object.(type) {
	case *appsv1.ReplicaSet:
		if top := metav1.GetControllerOf(w); top != nil && top.APIVersion == "apps/v1" && top.Kind == kindDeployment {
			m.Workload = &kube.Workload{Kind: top.Kind, Reference: kube.Reference{Name: top.Name, UID: top.UID}}
		}
	case *batchv1.Job:
		if by := w.Spec.ManagedBy; by != nil && *by != batchv1.JobControllerName {
			f.Refuse(fmt.Sprintf("the Job %s is managed by %s", w.Name, *by), "move only pods of Jobs that Kubernetes manages itself")
		}
	}
	if !m.CrossesClusters() {
		return nil
	}
	return c.checkDeparture(ctx, m, direct, f)
}

// Begin implements [kube.Source]. If someone deleted a StatefulSet's pod just after it has left the cluster, a second one of
// that name would start here. So the name is reserved until the StatefulSet is scaled down.
func (c *cluster) Begin(ctx context.Context, m kube.Move) error {
	if m.CrossesClusters() && m.Workload != nil && m.Workload.Kind == kindStatefulSet {
		if err := c.reserveName(ctx, m); err != nil {
			return err
		}
	}
	return c.eachPart(ctx, m, kube.Part.Begin)
}

// Abort implements [kube.Source].
func (c *cluster) Abort(ctx context.Context, m kube.Move) (deleted bool, err error) {
	if m.Replaces() {
		deleted, err = c.keepName(ctx, m)
	} else if m.CrossesClusters() {
		err = c.unreserve(ctx, m)
	}
	if deleted || err != nil {
		return deleted, err
	}
	return false, c.eachPart(ctx, m, kube.Part.Abort)
}

// Retire implements [kube.Source].
func (c *cluster) Retire(ctx context.Context, m kube.Move) error {
	var err error
	switch {
	case m.Workload == nil || m.Replaces():
	case m.CrossesClusters():
		err = c.leave(ctx, m)
	default:
		if err = c.swap(ctx, m); err == nil {
			err = c.awaitReady(ctx, m)
		}
	}
	if err != nil {
		return err
	}
	if err := c.eachPart(ctx, m, kube.Part.Retire); err != nil {
		return err
	}
	pod, err := c.sourcePod(ctx, m)
	if !alive(pod) {
		return err
	}
	return c.deletePod(ctx, pod, retireGraceSeconds)
}

func (c *cluster) awaitReady(ctx context.Context, m kube.Move) error {
	_, err := poll(ctx, readyTimeout, func() (bool, error) {
		clone, err := c.targetPod(ctx, m)
		return !alive(clone) || finished(clone) || kube.PodReady(clone) || !kube.PodReady(m.Pod), err
	})
	return err
}
