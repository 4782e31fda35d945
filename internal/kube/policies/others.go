package policies

import (
	"context"
	"errors"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/drover-mesh/drover/internal/kube"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
)

// This file has the policies of other APIs, which drover can't enforce.

// othersInterval is how often they are listed for moved pods. Most of these APIs don't exist in a cluster, so they can't be watched.
const othersInterval = 30 * time.Second

type otherAPI struct {
	group, version, resource string
	namespaced               bool
}

// otherAPIs must agree with the chart's ClusterRole.
func otherAPIs() []otherAPI {
	return []otherAPI{
		{"cilium.io", "v2", "ciliumclusterwidenetworkpolicies", false},
		{"cilium.io", "v2", "ciliumnetworkpolicies", true},
		{"crd.projectcalico.org", "v1", "globalnetworkpolicies", false},
		{"crd.projectcalico.org", "v1", "networkpolicies", true},
		{"policy.networking.k8s.io", "v1alpha1", "adminnetworkpolicies", false},
		{"policy.networking.k8s.io", "v1alpha1", "baselineadminnetworkpolicies", false},
		{"policy.networking.k8s.io", "v1alpha2", "clusternetworkpolicies", false},
	}
}

// other describes one such policy that may select the pods of a namespace, or returns "". It does not read their selectors.
func (w *Watcher) other(ctx context.Context, namespace string) (string, error) {
	for _, api := range otherAPIs() {
		in := ""
		if api.namespaced {
			in = namespace
		}
		resource := schema.GroupVersionResource{Group: api.group, Version: api.version, Resource: api.resource}
		list, err := w.metadata.Resource(resource).Namespace(in).List(ctx, metav1.ListOptions{Limit: 1})
		switch {
		case apierrors.IsNotFound(err):
		case err != nil:
			return "", fmt.Errorf("listing %s: %w", resource.GroupResource(), err)
		case len(list.Items) > 0:
			return fmt.Sprintf("%s/%s in cluster %s may select the pod, and is not enforced for a moved pod", resource.GroupResource(), list.Items[0].Name, w.self.Cluster), nil
		}
	}
	return "", nil
}

// Preflight refuses a pod that such a policy may select.
func (w *Watcher) Preflight(ctx context.Context, m kube.Move) (f kube.Findings, err error) {
	in := m.Pod.Namespace
	if m.CrossesClusters() && m.Source == w.self { // any of them may admit the pod by a selector
		in = metav1.NamespaceAll
	}
	gap, err := w.other(ctx, in)
	if gap == "" {
		return f, err
	}
	var namespace corev1.Namespace
	if err := w.api.Get(ctx, client.ObjectKey{Name: m.Pod.Namespace}, &namespace); err != nil {
		return f, err
	}
	f.AddPolicyGap(w.self.Cluster, &namespace, gap, "")
	return f, nil
}

// reportOthers looks for such policies that were made after a move.
func (w *Watcher) reportOthers(ctx context.Context, mesh kube.Viewer, unenforced func(pods int)) {
	loop := task.Loop{Every: othersInterval, Failed: task.LogOnce(w.log.Warn, "could not look for policies that are not enforced for moved pods")}
	loop.Run(ctx, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, othersInterval)
		defer cancel()
		n, err := w.reportOnce(ctx, mesh.View())
		if err == nil {
			unenforced(n)
		}
		return err
	})
}

func (w *Watcher) reportOnce(ctx context.Context, v state.View) (n int, err error) {
	gaps := map[string]string{} // by namespace
	for _, p := range v.Pods() {
		if node, _ := v.Node(p.Node); p.Kubernetes == nil || node.Kubernetes == nil || (kube.Place{Cluster: node.Kubernetes.Cluster, Node: node.Kubernetes.Name}) != w.self {
			continue
		}
		gap, known := gaps[p.Kubernetes.Namespace]
		if !known {
			var failed error
			gap, failed = w.other(ctx, p.Kubernetes.Namespace)
			gaps[p.Kubernetes.Namespace], err = gap, errors.Join(err, failed)
		}
		if gap != "" {
			n, err = n+1, errors.Join(err, w.record(ctx, *p.Kubernetes, gap))
		}
	}
	return n, err
}

// record creates the event of a pod, unless it still exists.
func (w *Watcher) record(ctx context.Context, k state.KubernetesPod, gap string) error {
	var pod corev1.Pod
	if err := w.api.Get(ctx, client.ObjectKey{Namespace: k.Namespace, Name: k.Name}, &pod); err != nil {
		return client.IgnoreNotFound(err)
	}
	return client.IgnoreAlreadyExists(w.api.Create(ctx, kube.Warning(&pod, w.self.Node, "policy-not-enforced", "PolicyNotEnforced", gap+"; create the pod again to end that")))
}
