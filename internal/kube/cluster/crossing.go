package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/drover-mesh/drover/internal/kube"
	"github.com/drover-mesh/drover/internal/kube/annotation"
)

const waitForRollout = "wait until the rollout has finished"

// checkDeparture checks that the workload lets the pod go to another cluster, and records its template. direct controls the pod.
func (c *cluster) checkDeparture(ctx context.Context, m *kube.Move, direct *workload, f *kube.Findings) error {
	if direct.kind == kindJob {
		f.Refuse(fmt.Sprintf("the pod belongs to the %s, which can't count a pod that completes in another cluster", direct), "move it within cluster "+c.self.Cluster)
		return nil
	}
	w, err := c.workload(ctx, m.Pod.Namespace, m.Workload.Kind, m.Workload.Name, m.Workload.UID)
	if err != nil {
		return err
	}
	if w == nil {
		f.Refuse(fmt.Sprintf("the pod's %s %s is being deleted", m.Workload.Kind, m.Workload.Name), "let the pod end with it")
		return nil
	}
	m.Workload.Template = w.template
	key, revision, err := c.checkScalable(ctx, *m, w, -1, f)
	if revision != "" && m.Pod.Labels[key] != revision {
		f.Refuse(fmt.Sprintf("the pod is from an old revision of the %s", w), waitForRollout)
	}
	return err
}

// checkArrival checks that this cluster's workloads take a pod from another cluster, and gives pod the label of their revision.
func (c *cluster) checkArrival(ctx context.Context, m kube.Move, pod *corev1.Pod, f *kube.Findings) error {
	if m.Workload == nil {
		return c.checkNotAdopted(ctx, pod, f)
	}
	w, err := c.workload(ctx, pod.Namespace, m.Workload.Kind, m.Workload.Name, "")
	if err != nil {
		return err
	}
	if w == nil || w.GetDeletionTimestamp() != nil {
		f.Refuse(fmt.Sprintf("cluster %s has no %s %s in namespace %s", c.self.Cluster, m.Workload.Kind, m.Workload.Name, pod.Namespace),
			fmt.Sprintf("create it there with the same template, 0 replicas and the annotation %s=managed", annotation.Replicas))
		return nil
	}
	if part := templateDifference(w.template, m.Workload.Template); part != "" {
		f.Refuse(fmt.Sprintf("the pod template of the %s differs between clusters %s and %s, in its %s", w, m.Source.Cluster, c.self.Cluster, part),
			"apply the same template in both")
	}
	key, revision, err := c.checkScalable(ctx, m, w, +1, f)
	if revision != "" {
		metav1.SetMetaDataLabel(&pod.ObjectMeta, key, revision)
	}
	if !selects(w.selector, pod.Labels) {
		f.Refuse(fmt.Sprintf("the selector of the %s in cluster %s does not match the pod", w, c.self.Cluster), "use the same selector in both clusters")
	}
	if set, ok := w.Object.(*appsv1.StatefulSet); ok {
		for _, claim := range set.Spec.VolumeClaimTemplates {
			if !slices.ContainsFunc(pod.Spec.Volumes, func(v corev1.Volume) bool { return v.Name == claim.Name && v.PersistentVolumeClaim != nil }) {
				f.Refuse(fmt.Sprintf("the %s in cluster %s has the claim template %s, which the pod lacks", w, c.self.Cluster, claim.Name),
					"use the same volumeClaimTemplates in both clusters")
			}
		}
	}
	return err
}

// checkScalable checks that drover may and can change the replicas of w by delta. It returns the label of w's present revision.
func (c *cluster) checkScalable(ctx context.Context, m kube.Move, w *workload, delta int32, f *kube.Findings) (key, revision string, err error) {
	where := fmt.Sprintf("the %s in cluster %s", w, c.self.Cluster)
	if w.GetAnnotations()[annotation.Replicas] != "managed" {
		f.Refuse(where+" has not handed its replicas to drover",
			fmt.Sprintf("remove replicas from its manifest, then in cluster %s: kubectl annotate -n %s %s %s %s=managed",
				c.self.Cluster, w.GetNamespace(), strings.ToLower(w.kind), w.GetName(), annotation.Replicas))
	}
	switch object := w.Object.(type) {
	case *appsv1.ReplicaSet:
		if owner := metav1.GetControllerOf(w); owner != nil {
			f.Refuse(fmt.Sprintf("%s is scaled by the %s %s", where, owner.Kind, owner.Name), "move the pod within its cluster")
		}
	case *appsv1.Deployment:
		sets, err := c.replicaSets(ctx, w)
		if err != nil {
			return "", "", err
		}
		if revision = settledRevision(w, sets); revision == "" {
			f.Refuse(where+" is rolling out", waitForRollout)
		}
		return appsv1.DefaultDeploymentUniqueLabelKey, revision, nil
	case *appsv1.StatefulSet:
		if !w.observed {
			f.Refuse(where+" is rolling out", waitForRollout)
		}
		resized := describe(object.DeepCopy())
		if err := resize(resized, m.Pod.Name, delta); err != nil {
			f.Refuse(fmt.Sprintf("%s: %v", where, err), "move a StatefulSet's pods one at a time, from the highest ordinal down or from the lowest up")
		} else if *resized.replicas == *w.replicas && delta > 0 {
			f.Refuse(fmt.Sprintf("%s runs a pod %s of its own", where, m.Pod.Name), "scale it down, or set its ordinals.start")
		} else if *resized.replicas == *w.replicas {
			f.Refuse(where+" is being scaled down", "let the pod end")
		}
		pods, err := c.listPods(ctx, w.GetNamespace(), w.selector)
		if slices.ContainsFunc(pods, func(p corev1.Pod) bool { return parked(&p) && alive(&p) && p.Name != m.Pod.Name }) {
			f.Refuse("another pod of "+where+" is moving between clusters", "wait for that move: kubectl drover status")
		}
		return appsv1.StatefulSetRevisionLabel, object.Status.UpdateRevision, err
	}
	return "", "", nil
}

// settledRevision returns the hash of the ReplicaSet that has a Deployment's template, or "" if another still has replicas.
func settledRevision(deployment *workload, sets []*workload) (hash string) {
	for _, set := range sets {
		template := set.template.DeepCopy()
		delete(template.Labels, appsv1.DefaultDeploymentUniqueLabelKey)
		if equality.Semantic.DeepEqual(template, deployment.template) {
			hash = set.template.Labels[appsv1.DefaultDeploymentUniqueLabelKey]
		} else if *set.replicas > 0 {
			return ""
		}
	}
	return hash
}

// templateDifference names a part in which two pod templates differ, or returns "". `kubectl rollout restart` makes no difference.
func templateDifference(a, b *corev1.PodTemplateSpec) string {
	a, b = a.DeepCopy(), b.DeepCopy()
	for _, template := range []*corev1.PodTemplateSpec{a, b} {
		delete(template.Annotations, "kubectl.kubernetes.io/restartedAt")
	}
	switch same := equality.Semantic.DeepEqual; {
	case !same(a.Labels, b.Labels):
		return "labels"
	case !same(a.Annotations, b.Annotations):
		return "annotations"
	case !same(a.Spec.Containers, b.Spec.Containers):
		return "containers"
	case !same(a.Spec.Volumes, b.Spec.Volumes):
		return "volumes"
	case !same(a.Spec, b.Spec):
		return "spec"
	}
	return ""
}

// checkNotAdopted refuses a bare pod that a workload here would adopt, because that would then delete a pod as one too many.
func (c *cluster) checkNotAdopted(ctx context.Context, pod *corev1.Pod, f *kube.Findings) error {
	var replicaSets appsv1.ReplicaSetList
	var statefulSets appsv1.StatefulSetList
	var jobs batchv1.JobList
	in := client.InNamespace(pod.Namespace)
	if err := errors.Join(c.api.List(ctx, &replicaSets, in), c.api.List(ctx, &statefulSets, in), c.api.List(ctx, &jobs, in)); err != nil {
		return err
	}
	check := func(w *workload) {
		if selects(w.selector, pod.Labels) && (w.kind != kindStatefulSet || strings.HasPrefix(pod.Name, w.GetName()+"-")) {
			f.Refuse(fmt.Sprintf("the %s in cluster %s would adopt the pod", w, c.self.Cluster), "change the pod's labels")
		}
	}
	for i := range replicaSets.Items {
		check(describe(&replicaSets.Items[i]))
	}
	for i := range statefulSets.Items {
		check(describe(&statefulSets.Items[i]))
	}
	for i := range jobs.Items {
		check(describe(&jobs.Items[i]))
	}
	return nil
}
