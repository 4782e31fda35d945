package policies

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/drover-mesh/drover/internal/kube"
	"github.com/drover-mesh/drover/internal/kube/annotation"
	"github.com/drover-mesh/drover/state"
)

// Scope implements [kube.Policies].
func (w *Watcher) Scope(ctx context.Context, v state.View, moving []kube.Move) (s kube.PolicyScope, err error) {
	known := slices.DeleteFunc(v.Pods(), func(p state.Pod) bool {
		return p.Kubernetes == nil || !slices.Contains(p.Kubernetes.Clusters, w.self.Cluster) && !w.isHere(v, p)
	})
	if len(known)+len(moving) == 0 {
		return s, nil
	}
	var policies networkingv1.NetworkPolicyList
	if err := w.list(ctx, &networkingv1.NetworkPolicy{}, &policies); err != nil || len(policies.Items) == 0 {
		return s, err
	}
	var list corev1.NamespaceList
	if err := w.list(ctx, &corev1.Namespace{}, &list); err != nil {
		return s, err
	}
	namespaces := map[string]corev1.Namespace{}
	for _, n := range list.Items {
		namespaces[n.Name] = n
	}
	s.Moved = w.moved(v, known, moving, namespaces)
	enforced := map[string]bool{}
	for _, pod := range s.Moved {
		enforced[pod.Namespace] = namespaces[pod.Namespace].Annotations[annotation.NetworkPolicy] != annotation.Ignore
	}
	for _, p := range policies.Items {
		if enforced[p.Namespace] {
			s.Policies = append(s.Policies, networkingv1.NetworkPolicy{ObjectMeta: metav1.ObjectMeta{Namespace: p.Namespace, Name: p.Name}, Spec: p.Spec})
		}
	}
	if len(s.Policies) == 0 {
		return kube.PolicyScope{}, nil
	}
	slices.SortFunc(s.Policies, func(a, b networkingv1.NetworkPolicy) int { return byName(a.ObjectMeta, b.ObjectMeta) })
	s.Namespaces = map[string]map[string]string{}
	for name, n := range namespaces {
		s.Namespaces[name] = n.Labels
	}
	err = w.addPodObjects(ctx, &s)
	return s, err
}

// isHere reports whether a pod runs in this cluster, or is moving to it.
func (w *Watcher) isHere(v state.View, p state.Pod) bool {
	m, _ := v.Migration(p.Migration)
	return slices.ContainsFunc([]string{p.Node, m.Target}, func(name string) bool {
		n, _ := v.Node(name)
		return n.Kubernetes != nil && n.Kubernetes.Cluster == w.self.Cluster
	})
}

// moved describes pods as they were at their first move, or as their present move does.
func (w *Watcher) moved(v state.View, known []state.Pod, moving []kube.Move, namespaces map[string]corev1.Namespace) map[string]corev1.Pod {
	all := map[string]corev1.Pod{}
	for _, p := range known {
		if namespace := namespaces[p.Kubernetes.Namespace]; w.isHere(v, p) || kube.RanIn(p, w.self.Cluster, &namespace) {
			var pod corev1.Pod
			_ = json.Unmarshal(p.Manifest, &pod) // without labels, the policies for its whole namespace still select it
			pod.Namespace, pod.Status.PodIP = p.Kubernetes.Namespace, p.Addr.String()
			all[p.UID] = reduced(&pod)
		}
	}
	for _, m := range moving {
		pod := reduced(m.Pod)
		pod.Status.PodIP = m.Addr.String()
		all[m.UID] = pod
	}
	return all
}

// addPodObjects adds the cluster's other pods, and gives the moved ones the labels of their present Pod objects.
func (w *Watcher) addPodObjects(ctx context.Context, s *kube.PolicyScope) error {
	var pods corev1.PodList
	if err := w.list(ctx, &corev1.Pod{}, &pods); err != nil {
		return err
	}
	slices.SortFunc(pods.Items, func(a, b corev1.Pod) int { return byName(a.ObjectMeta, b.ObjectMeta) })
	byAddr := map[string]string{}
	for uid, pod := range s.Moved {
		byAddr[pod.Status.PodIP] = uid
	}
	for _, object := range pods.Items {
		pod := reduced(&object)
		switch uid, moved := byAddr[pod.Status.PodIP]; {
		case moved && s.Moved[uid].Namespace == pod.Namespace:
			s.Moved[uid] = pod
		case !moved && pod.Status.PodIP != "":
			s.Others = append(s.Others, pod)
		}
	}
	return nil
}

func byName(a, b metav1.ObjectMeta) int {
	return cmp.Or(cmp.Compare(a.Namespace, b.Namespace), cmp.Compare(a.Name, b.Name))
}
