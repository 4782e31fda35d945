package cluster

import (
	"context"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/drover-mesh/drover/internal/kube"
)

// checkAdmission creates the clone in a dry run, which also finds a missing ServiceAccount, PriorityClass or RuntimeClass.
// It returns the clone as admission has changed it.
func (c *cluster) checkAdmission(ctx context.Context, m kube.Move, pod *corev1.Pod, f *kube.Findings) (*corev1.Pod, error) {
	admitted := pod.DeepCopy()
	if m.Replaces() {
		admitted.Name, admitted.GenerateName = "", pod.Name+"-" // its own name is still in use
	}
	err := c.api.Create(ctx, admitted, client.DryRunAll)
	reason := fmt.Sprintf("cluster %s rejects the pod: %v", c.self.Cluster, err)
	switch {
	case err == nil:
		if was, is := containerNames(pod), containerNames(admitted); !slices.Equal(was, is) {
			f.Refuse(fmt.Sprintf("admission in cluster %s changes the pod's containers from %v to %v", c.self.Cluster, was, is), "exclude the pod from the webhook that injects containers")
		}
		return admitted, nil
	case apierrors.IsAlreadyExists(err):
		if old, err := c.findPod(ctx, m, pod.Name, vanishing); old != nil || err != nil {
			return pod, err
		}
		f.Refuse(fmt.Sprintf("cluster %s has a pod %s in namespace %s already", c.self.Cluster, pod.Name, pod.Namespace), "delete that pod, or wait until it has terminated")
	case exceedsQuota(err) && m.Replaces():
		// The clone takes the source's share. Quota is the last check of admission, so all others have passed.
		return pod, c.checkQuotaHolds(ctx, pod.Namespace, f)
	case exceedsQuota(err):
		f.Refuse(reason, "raise the ResourceQuota: it must have room for the target's pod while the source's still exists")
	case apierrors.IsForbidden(err) && strings.Contains(err.Error(), "not found"), apierrors.IsForbidden(err) && strings.Contains(err.Error(), "was found"):
		f.Refuse(reason, "create the missing object in cluster "+c.self.Cluster)
	case apierrors.IsForbidden(err), apierrors.IsInvalid(err), apierrors.IsBadRequest(err):
		f.Refuse(reason, "change the pod, or the policy that rejects it")
	default:
		return nil, fmt.Errorf("creating the pod in a dry run: %w", err)
	}
	return pod, nil
}

// vanishing reports whether a Pod is about to be gone, like the one that a move away from this cluster has just retired. Create
// waits for that, and the parts remove their own finalizers.
func vanishing(pod *corev1.Pod) bool {
	grace := pod.DeletionGracePeriodSeconds
	return grace != nil && *grace <= retireGraceSeconds && !slices.ContainsFunc(pod.Finalizers, func(name string) bool { return !ownFinalizer(name) })
}

func ownFinalizer(name string) bool { return strings.HasPrefix(name, "drover.dev/") }

func containerNames(pod *corev1.Pod) (names []string) {
	for _, container := range slices.Concat(pod.Spec.InitContainers, pod.Spec.Containers) {
		names = append(names, container.Name)
	}
	return names
}

func exceedsQuota(err error) bool {
	return apierrors.IsForbidden(err) && strings.Contains(err.Error(), "exceeded quota")
}

// checkQuotaHolds refuses to delete a pod in a namespace that is over its quota, because the pod could not be created again.
func (c *cluster) checkQuotaHolds(ctx context.Context, namespace string, f *kube.Findings) error {
	var quotas corev1.ResourceQuotaList
	if err := c.api.List(ctx, &quotas, client.InNamespace(namespace)); err != nil {
		return err
	}
	for _, quota := range quotas.Items {
		for name, hard := range quota.Status.Hard {
			if used := quota.Status.Used[name]; used.Cmp(hard) > 0 {
				f.Refuse(fmt.Sprintf("the ResourceQuota %s is exceeded (%s: %s of %s), so the pod could not be created again", quota.Name, name, &used, &hard), "raise the ResourceQuota")
			}
		}
	}
	return nil
}

// objectName identifies a ConfigMap or a Secret.
type objectName struct{ kind, name string }

// checkReferences refuses a pod whose ConfigMaps or Secrets are missing, for which the kubelet would wait. It reads no data.
func (c *cluster) checkReferences(ctx context.Context, pod *corev1.Pod, f *kube.Findings) error {
	for _, ref := range requiredObjects(pod) {
		if ref.kind == "Secret" && strings.HasPrefix(ref.name, kube.TokenSecretPrefix) { // the move provides it
			continue
		}
		object := &metav1.PartialObjectMetadata{TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: ref.kind}}
		if found, err := c.get(ctx, pod.Namespace, ref.name, object); err != nil {
			return err
		} else if !found {
			f.Refuse(fmt.Sprintf("cluster %s has no %s %s in namespace %s", c.self.Cluster, ref.kind, ref.name, pod.Namespace), "create it there")
		}
	}
	return nil
}

func requiredObjects(pod *corev1.Pod) (all []objectName) {
	const configMap, secret = "ConfigMap", "Secret"
	need := func(kind, name string, optional *bool) {
		if ref := (objectName{kind, name}); (optional == nil || !*optional) && !slices.Contains(all, ref) {
			all = append(all, ref)
		}
	}
	for _, volume := range pod.Spec.Volumes {
		switch {
		case volume.ConfigMap != nil:
			need(configMap, volume.ConfigMap.Name, volume.ConfigMap.Optional)
		case volume.Secret != nil:
			need(secret, volume.Secret.SecretName, volume.Secret.Optional)
		case volume.Projected != nil:
			for _, source := range volume.Projected.Sources {
				if ref := source.ConfigMap; ref != nil {
					need(configMap, ref.Name, ref.Optional)
				}
				if ref := source.Secret; ref != nil {
					need(secret, ref.Name, ref.Optional)
				}
			}
		}
	}
	for _, container := range slices.Concat(pod.Spec.InitContainers, pod.Spec.Containers) {
		for _, from := range container.EnvFrom {
			if ref := from.ConfigMapRef; ref != nil {
				need(configMap, ref.Name, ref.Optional)
			}
			if ref := from.SecretRef; ref != nil {
				need(secret, ref.Name, ref.Optional)
			}
		}
		for _, env := range container.Env {
			if env.ValueFrom == nil {
				continue
			}
			if ref := env.ValueFrom.ConfigMapKeyRef; ref != nil {
				need(configMap, ref.Name, ref.Optional)
			}
			if ref := env.ValueFrom.SecretKeyRef; ref != nil {
				need(secret, ref.Name, ref.Optional)
			}
		}
	}
	return all
}
