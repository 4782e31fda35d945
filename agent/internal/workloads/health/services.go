package health

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/network/catalog"
	"github.com/drover-mesh/drover/state"
)

// services reports the Services without endpoints, unless their pods are meant not to run.
func (k *check) services(cache *catalog.Cache) {
	all := cache.Live(k.view, func(node string) bool { return k.lost[node] })
	empty := slices.DeleteFunc(slices.Clone(all.Services), func(s catalog.Service) bool {
		return hasEndpoints(s) || len(s.Spec.Selector) == 0 || s.Spec.Type == corev1.ServiceTypeExternalName
	})
	if len(empty) == 0 {
		return
	}
	running, idle := index{}, index{}
	for _, p := range all.Pods {
		if stored, _ := k.view.PodByUID(p.UID); k.view.Idle(stored) {
			idle.add(p.Namespace, p.Labels)
		} else if !stored.Deleting {
			running.add(p.Namespace, p.Labels)
		}
	}
	for _, o := range k.idle {
		idle.add(o.Namespace, decode[workloadManifest](o.Manifest).Spec.Template.Metadata.Labels)
	}
	for _, s := range empty {
		why := "no running pod has the labels " + labels.Set(s.Spec.Selector).String()
		switch {
		case len(s.Pods) > 0:
			why = "none of its pods has a port with the name of its targetPort"
		case running.selected(s):
			why = "none of its pods is ready"
		case idle.selected(s):
			continue
		}
		key := state.ObjectKey{Kind: state.ObjectService, Namespace: s.Namespace, Name: s.Name}
		k.add(key, api.UnhealthyNoEndpoints, key.String()+" has no endpoints", why)
	}
}

func hasEndpoints(s catalog.Service) bool {
	return len(s.Pods) > 0 && (len(s.Ports) == 0 || slices.ContainsFunc(s.Ports, func(p catalog.Port) bool { return len(p.Endpoints) > 0 }))
}

// An index has sets of labels by namespace, key and value, so that no Service is compared with every pod.
type index map[[3]string][]labels.Set

func (x index) add(namespace string, set labels.Set) {
	for key, value := range set {
		at := [3]string{namespace, key, value}
		x[at] = append(x[at], set)
	}
}

func (x index) selected(s catalog.Service) bool {
	var candidates [][]labels.Set
	for key, value := range s.Spec.Selector {
		candidates = append(candidates, x[[3]string{s.Namespace, key, value}])
	}
	fewest := slices.MinFunc(candidates, func(a, b []labels.Set) int { return len(a) - len(b) })
	return slices.ContainsFunc(fewest, func(set labels.Set) bool { return labels.ValidatedSetSelector(s.Spec.Selector).Matches(set) })
}
