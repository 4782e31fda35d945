package objects

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/internal/resource"
	"github.com/drover-mesh/drover/state"
)

// FindPods returns the pods that match a request.
func (w Workloads) FindPods(ctx context.Context, req *droverv1.FindPodsRequest) (*droverv1.FindPodsResponse, error) {
	const what = "finding pods"
	selector, err := resource.ParseSelector(req.GetSelector())
	if err != nil {
		return nil, api.Errorf(api.InvalidArgument, what, "%w", err)
	}
	v, err := w.Objects.Reader.View(ctx, what)
	if err != nil {
		return nil, err
	}
	candidates := everyPod(v)
	if ref := req.GetObject(); ref != nil {
		if candidates, err = podsOf(v, ref, candidates); err != nil {
			return nil, err
		}
	}
	resp := &droverv1.FindPodsResponse{}
	for _, name := range slices.Sorted(maps.Keys(candidates)) {
		found := &droverv1.FoundPod{Name: name}
		if req.GetManifests() {
			found.Manifest = candidates[name]
		}
		if matches(name, candidates[name], req.GetNamespace(), selector) {
			resp.Pods = append(resp.Pods, found)
		}
	}
	return resp, nil
}

// everyPod returns the manifests of the placed pods and of those that wait for a node, by name.
func everyPod(v state.View) map[string][]byte {
	all := map[string][]byte{}
	for _, o := range v.Objects(state.ObjectPod) {
		all[o.QualifiedName()] = o.Manifest
	}
	for _, p := range v.Pods() {
		all[p.Name] = p.Manifest
	}
	return all
}

func matches(name string, manifest []byte, namespace string, selector labels.Selector) bool {
	return (namespace == "" || namespace == cmp.Or(Namespace(name, manifest), state.DefaultNamespace)) &&
		(selector.Empty() || selector.Matches(labels.Set(podOf(manifest).Labels)))
}

// podsOf returns those of the pods that a workload owns, or that a Service selects.
func podsOf(v state.View, ref *droverv1.ObjectRef, pods map[string][]byte) (map[string][]byte, error) {
	if !resource.MakesPods(ref.GetKind()) && state.ObjectKind(ref.GetKind()) != state.ObjectService {
		return nil, api.Errorf(api.InvalidArgument, "", "a %.40s has no pods", ref.GetKind()).WithCure("name a pod, a workload or a Service")
	}
	o, ok := find(v, ref)
	if !ok {
		return nil, notFound(ref)
	}
	belongs := func(name string) bool {
		return ownerOf(v, name).Key() == o.Key() || cronJobOf(v, name).Key() == o.Key()
	}
	if o.Kind == state.ObjectService {
		var service corev1.Service
		if err := json.Unmarshal(o.Manifest, &service); err != nil {
			return nil, err
		}
		belongs = func(name string) bool {
			p, _ := v.Pod(name)
			return len(service.Spec.Selector) > 0 && p.Kubernetes == nil && matches(name, pods[name], o.Namespace, labels.SelectorFromSet(service.Spec.Selector))
		}
	}
	maps.DeleteFunc(pods, func(name string, _ []byte) bool { return !belongs(name) })
	return pods, nil
}

// ownerOf returns the workload of a pod, or zero.
func ownerOf(v state.View, pod string) state.Object {
	o, _ := v.ObjectNamed(state.ObjectPod, pod)
	owner, _ := v.Object(o.Owner)
	return owner
}

// cronJobOf returns the CronJob of a pod, or zero.
func cronJobOf(v state.View, pod string) state.Object {
	owner, _ := v.Object(ownerOf(v, pod).Owner)
	return owner
}
