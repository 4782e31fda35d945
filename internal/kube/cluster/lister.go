package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	podresource "k8s.io/component-helpers/resource"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/drover-mesh/drover/internal/kube"
	"github.com/drover-mesh/drover/internal/kube/annotation"
	"github.com/drover-mesh/drover/state"
)

// Lister implements [kube.Lister] for the Node of that name.
type Lister struct {
	// API reads the Node, so that a change of its cordon shows at once.
	API  client.Reader
	Name string

	cache atomic.Pointer[client.Reader]
}

// UseCache sets the source of namespaces and of this node's pods.
func (l *Lister) UseCache(cache client.Reader) { l.cache.Store(&cache) }

func (l *Lister) list(ctx context.Context, into client.ObjectList) error {
	cache := l.cache.Load()
	if cache == nil {
		return errors.New("the Kubernetes controllers have not started yet")
	}
	return (*cache).List(ctx, into)
}

// listed leaves out the pods that belong to their node, as kubectl drain does. That includes the placeholders of a move.
func listed(pod *corev1.Pod) bool {
	class, owner := pod.Spec.RuntimeClassName, metav1.GetControllerOf(pod)
	return class != nil && *class == annotation.RuntimeClass && alive(pod) && !finished(pod) && pod.Status.PodIP != "" && !pod.Spec.HostNetwork &&
		(owner == nil || owner.Kind != kindNode && owner.Kind != "DaemonSet")
}

func amounts(list corev1.ResourceList) state.Resources {
	return state.Resources{CPU: list.Cpu().MilliValue(), Memory: list.Memory().Value()}
}

func requested(pod *corev1.Pod) state.Resources {
	return amounts(podresource.PodRequests(pod, podresource.PodResourcesOptions{UseStatusResources: true}))
}

// Pods implements [kube.Lister].
func (l *Lister) Pods(ctx context.Context) (all []kube.ListedPod, err error) {
	var pods corev1.PodList
	if err := l.list(ctx, &pods); err != nil {
		return nil, err
	}
	for _, pod := range slices.DeleteFunc(pods.Items, func(p corev1.Pod) bool { return !listed(&p) }) {
		p := kube.ListedPod{Pod: &pod, Requests: requested(&pod)}
		if refusals := checkMovable(&pod).Refusals; len(refusals) > 0 {
			p.Unmovable = refusals[0].Reason
		}
		all = append(all, p)
	}
	return all, nil
}

// Node implements [kube.Lister].
func (l *Lister) Node(ctx context.Context) (state.Inventory, error) {
	var node corev1.Node
	var pods corev1.PodList
	var namespaces corev1.NamespaceList
	err := steps(
		func() error { return l.list(ctx, &pods) },
		func() error { return l.list(ctx, &namespaces) },
		func() error { return l.API.Get(ctx, client.ObjectKey{Name: l.Name}, &node) },
	)
	if err != nil {
		return state.Inventory{}, fmt.Errorf("describing Node %s: %w", l.Name, err)
	}
	out := state.Inventory{Labels: node.Labels, Cordoned: node.Spec.Unschedulable, Capacity: amounts(node.Status.Allocatable), Accepts: map[string][]string{}}
	for _, t := range node.Spec.Taints {
		// Preflight checks NoExecute. The taint of a cordon lags behind the field.
		if t.Effect != corev1.TaintEffectNoExecute && t.Key != corev1.TaintNodeUnschedulable {
			out.Taints = append(out.Taints, state.Taint{Key: t.Key, Value: t.Value, Effect: state.TaintEffect(t.Effect)})
		}
	}
	for i := range pods.Items {
		pod := &pods.Items[i]
		arriving := parked(pod) && pod.Annotations[annotation.Move] != "" // the mesh counts it, by its open move
		if used := requested(pod); !listed(pod) && !finished(pod) && !arriving {
			out.Capacity.CPU -= used.CPU
			out.Capacity.Memory -= used.Memory
		}
	}
	for i, namespace := range namespaces.Items {
		if from := acceptedClusters(&namespaces.Items[i]); len(from) > 0 {
			out.Accepts[namespace.Name] = from
		}
	}
	return out, nil
}
