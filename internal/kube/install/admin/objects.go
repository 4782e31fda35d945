package admin

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/drover-mesh/drover/internal/kube/install"
)

// objects selects objects of one kind by a label selector. The namespace "" stands for all.
type objects struct{ apiVersion, kind, namespace, selector string }

func (in *Installation) list(ctx context.Context, o objects) ([]metav1.PartialObjectMetadata, error) {
	selector, err := labels.Parse(o.selector)
	if err != nil {
		return nil, err
	}
	var list metav1.PartialObjectMetadataList
	list.SetGroupVersionKind(schema.FromAPIVersionAndKind(o.apiVersion, o.kind+"List"))
	err = in.client.List(ctx, &list, client.InNamespace(o.namespace), client.MatchingLabelsSelector{Selector: selector})
	if client.IgnoreNotFound(err) != nil && !meta.IsNoMatchError(err) { // an earlier attempt may have deleted the CRD
		return nil, fmt.Errorf("listing %s objects: %w", o.kind, err)
	}
	return list.Items, nil
}

// release removes drover's finalizers from an object. No agent is left to do that.
func (in *Installation) release(ctx context.Context, object *metav1.PartialObjectMetadata) error {
	before := object.DeepCopy()
	object.Finalizers = slices.DeleteFunc(object.Finalizers, func(f string) bool { return strings.HasPrefix(f, "drover.dev/") })
	if len(object.Finalizers) == len(before.Finalizers) {
		return nil
	}
	return client.IgnoreNotFound(in.client.Patch(ctx, object, client.MergeFromWithOptions(before, client.MergeFromWithOptimisticLock{})))
}

func (in *Installation) deleteAll(ctx context.Context, all ...objects) error {
	for _, o := range all {
		items, err := in.list(ctx, o)
		if err != nil {
			return err
		}
		for _, item := range items {
			if err = in.release(ctx, item.DeepCopy()); err == nil {
				err = in.client.Delete(ctx, &item, client.PropagationPolicy(metav1.DeletePropagationBackground))
			}
			if client.IgnoreNotFound(err) != nil {
				return fmt.Errorf("deleting the %s %s: %w", o.kind, item.Name, err)
			}
		}
	}
	return nil
}

// deleteRecords deletes what the agents have created. PersistentVolumes stay: they hold users' data.
func (in *Installation) deleteRecords(ctx context.Context) error {
	held, err := in.list(ctx, objects{"v1", "Pod", "", "drover.dev/token"})
	if err != nil {
		return err
	}
	for _, pod := range held {
		if err := in.release(ctx, &pod); err != nil {
			return err
		}
	}
	return in.deleteAll(ctx,
		objects{"drover.dev/v1alpha1", "Migration", "", ""},
		objects{"discovery.k8s.io/v1", "EndpointSlice", "", "endpointslice.kubernetes.io/managed-by=drover.dev"},
		objects{"v1", "Secret", "", "drover.dev/token-of"},
		objects{"v1", "ConfigMap", in.namespace, "drover.dev/token-of"},
		objects{"v1", "ConfigMap", in.namespace, "drover.dev/claim-of-move"},
		objects{"v1", "ConfigMap", in.namespace, install.ComponentLabel + "=" + install.TaskComponent},
	)
}

// DeleteChart deletes the chart's objects and Helm's record of them, after [Installation.Uninstall]. The namespace stays, unless
// the plain manifests have created it.
func (in *Installation) DeleteChart(ctx context.Context) error {
	const ours = install.NameLabel + "=" + install.Name
	const admission, rbac = "admissionregistration.k8s.io/v1", "rbac.authorization.k8s.io/v1"
	all := []objects{
		{admission, "ValidatingWebhookConfiguration", "", ours},
		{admission, "ValidatingAdmissionPolicyBinding", "", ours},
		{admission, "ValidatingAdmissionPolicy", "", ours},
		{"apiextensions.k8s.io/v1", "CustomResourceDefinition", "", ours},
		{rbac, "ClusterRoleBinding", "", ours},
		{rbac, "ClusterRole", "", ours},
		{rbac, "RoleBinding", in.namespace, ours},
		{rbac, "Role", in.namespace, ours},
		{"monitoring.coreos.com/v1", "PodMonitor", in.namespace, ours},
		{"monitoring.coreos.com/v1", "PrometheusRule", in.namespace, ours},
		{"apps/v1", "DaemonSet", in.namespace, ours},
		{"batch/v1", "Job", in.namespace, ours},
		{"coordination.k8s.io/v1", "Lease", in.namespace, ours},
		{"v1", "Pod", in.namespace, ours},
		{"v1", "ResourceQuota", in.namespace, ours},
		{"v1", "Service", in.namespace, ours},
		{"v1", "ServiceAccount", in.namespace, ours},
		{"v1", "Secret", in.namespace, ours},
	}
	if in.helmRelease != "" {
		all = append(all, objects{"v1", "Secret", in.namespace, "owner=helm,name=" + in.helmRelease})
	}
	// The ConfigMap is last, because another attempt finds drover by it.
	return in.deleteAll(ctx, append(all,
		objects{"v1", "ConfigMap", in.namespace, ours},
		objects{"v1", "Namespace", "", ours + ",kubernetes.io/metadata.name=" + in.namespace},
	)...)
}
