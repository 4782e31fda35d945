package state

import (
	"cmp"
	"encoding/json"
	"slices"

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

	readOnly []string // the named volumes that no container can write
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
	if len(p.Needs.Volumes) > 0 {
		meta.readOnly = readOnlyVolumes(p.Manifest, meta.Namespace)
	}
	if p.Kubernetes != nil {
		meta.kubelet, meta.Namespace = true, p.Kubernetes.Namespace
	}
	return meta
}

// metaFor also works for a pod that is yet to be created.
func (v View) metaFor(p Pod) podMeta {
	if meta, indexed := table.Get(v.t.podMeta, p.Name); indexed {
		return meta
	}
	return p.meta()
}

func (m podMeta) writes(volume string) bool { return !slices.Contains(m.readOnly, volume) }

func readOnlyVolumes(manifest json.RawMessage, namespace string) []string {
	type mount struct {
		Name     string
		ReadOnly bool
	}
	var pod struct {
		Spec struct {
			Containers, InitContainers []struct{ VolumeMounts []mount }
			Volumes                    []struct {
				Name                  string
				PersistentVolumeClaim struct {
					ClaimName string
					ReadOnly  bool
				}
			}
		}
	}
	if json.Unmarshal(manifest, &pod) != nil {
		return nil
	}
	var mounts []mount
	for _, c := range slices.Concat(pod.Spec.Containers, pod.Spec.InitContainers) {
		mounts = append(mounts, c.VolumeMounts...)
	}
	var all, written []string
	for _, v := range pod.Spec.Volumes {
		name := QualifiedName(namespace, v.PersistentVolumeClaim.ClaimName)
		if all = append(all, name); !v.PersistentVolumeClaim.ReadOnly && slices.Contains(mounts, mount{Name: v.Name}) {
			written = append(written, name)
		}
	}
	return slices.DeleteFunc(all, func(name string) bool { return slices.Contains(written, name) })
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
