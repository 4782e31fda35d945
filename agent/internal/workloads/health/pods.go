package health

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/state"
)

// podManifest is what this package reads of a pod or a template.
type podManifest struct {
	Metadata struct {
		Namespace string            `json:"namespace"`
		Labels    map[string]string `json:"labels"`
	} `json:"metadata"`
	Spec struct {
		RestartPolicy string      `json:"restartPolicy"`
		Containers    []container `json:"containers"`
	} `json:"spec"`
}

type container struct {
	ReadinessProbe *struct{} `json:"readinessProbe"`
}

func decode[T any](manifest []byte) (m T) {
	_ = json.Unmarshal(manifest, &m) // it was validated before it was stored
	return m
}

// isServer reports whether a pod is meant to stay ready. Another may have done its work, which only its node knows.
func (m podManifest) isServer() bool {
	return cmp.Or(m.Spec.RestartPolicy, "Always") == "Always" || slices.ContainsFunc(m.Spec.Containers, func(c container) bool { return c.ReadinessProbe != nil })
}

// pods counts the pods that are not ready, and names those that no workload speaks for. The kubelet's are left to Kubernetes.
func (k *check) pods() {
	for _, p := range k.view.Pods() {
		if k.serves(p) || p.Kubernetes != nil || p.Deleting || k.view.Idle(p) {
			continue
		}
		if o, _ := k.view.ObjectNamed(state.ObjectPod, p.Name); o.Owner.Kind == state.ObjectJob {
			continue
		} else if o.Owner.Kind != "" {
			k.PodsNotReady++
		} else if m := decode[podManifest](p.Manifest); m.isServer() {
			namespace, why := cmp.Or(m.Metadata.Namespace, state.DefaultNamespace), "see drover pod describe "+p.Name
			if k.lost[p.Node] {
				why = "node " + p.Node + " is lost"
			}
			k.notReady(state.Object{Kind: state.ObjectPod, Namespace: namespace, Name: strings.TrimSuffix(p.Name, state.QualifiedName(namespace, ""))}, why)
		}
	}
	for _, o := range k.view.Objects(state.ObjectPod) {
		if _, placed := k.view.Pod(o.QualifiedName()); !placed && o.Status.Finished.IsZero() {
			k.notReady(o, cmp.Or(o.Status.Reason, "it is being created"))
		}
	}
}

func (k *check) notReady(o state.Object, why string) {
	if k.PodsNotReady++; o.Owner.Kind == "" {
		k.add(o.Key(), api.UnhealthyNotReady, "pod "+o.QualifiedName()+" is not ready", why)
	}
}
