package state

import (
	"cmp"
	"encoding/json"

	"github.com/drover-mesh/drover/state/internal/table"
)

// podMeta is what rules know about a pod. It is the only part of a manifest that this package reads, so that rules also match pods
// from before [LevelObjects].
type podMeta struct {
	Namespace string            `json:"namespace"`
	Labels    map[string]string `json:"labels"`

	name    string // within the namespace
	kubelet bool
	policy  Policy
	invalid string // why the policy's hard rules can't be read: nothing validates the annotations of a kubelet's pod
	stays   bool   // the pod has opted out of all rebalancing
}

func metaOf(manifest json.RawMessage) podMeta {
	var pod struct {
		Metadata struct {
			podMeta
			// Older agents don't read these. A wrong type in them must not change the labels, on which commands depend.
			Name        json.RawMessage `json:"name"`
			Annotations json.RawMessage `json:"annotations"`
		} `json:"metadata"`
	}
	if json.Unmarshal(manifest, &pod) != nil {
		return podMeta{Namespace: DefaultNamespace}
	}
	meta := pod.Metadata.podMeta
	meta.Namespace = cmp.Or(meta.Namespace, DefaultNamespace)
	var annotations map[string]string
	_ = json.Unmarshal(pod.Metadata.Name, &meta.name)
	_ = json.Unmarshal(pod.Metadata.Annotations, &annotations)
	var err error
	if meta.policy, err, _ = parsePolicy(annotations); err != nil {
		meta.invalid = err.Error()
	}
	meta.stays = annotations[AnnotationRebalance] == "never"
	return meta
}

func (p Pod) meta() podMeta {
	meta := metaOf(p.Manifest)
	meta.name = cmp.Or(meta.name, p.Name)
	if p.Kubernetes != nil {
		meta.kubelet, meta.Namespace = true, p.Kubernetes.Namespace
	}
	return meta
}

// PodsIn returns the pods of a namespace of the mesh, sorted by name. A cluster's namespaces are not the mesh's.
func (v View) PodsIn(namespace string) (pods []Pod) {
	for name, meta := range table.All(v.t.podMeta) {
		if meta.Namespace == namespace && !meta.kubelet {
			pods = append(pods, table.At(v.t.pods, name))
		}
	}
	return pods
}
