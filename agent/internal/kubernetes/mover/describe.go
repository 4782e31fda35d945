package mover

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/drover-mesh/drover/state"
)

// maxName is the longest name of a pod in the mesh.
const maxName = 253

// meshName returns the name that a pod gets in the mesh: NAME.NAMESPACE.CLUSTER. If an earlier pod of that name has moved away and
// still has it, or if it is too long, part of the pod's UID is added.
func meshName(v state.View, pod *corev1.Pod, cluster string) string {
	suffix := "." + pod.Namespace + "." + cluster
	name := pod.Name + suffix
	if _, taken := v.Pod(name); !taken && len(name) <= maxName {
		return name
	}
	unique, _, _ := strings.Cut(string(pod.UID), "-")
	suffix = "-" + unique + suffix
	return strings.TrimRight(pod.Name[:min(len(pod.Name), maxName-len(suffix))], ".-") + suffix
}

// unadopted describes a pod as the mesh would know it, at epoch 0.
func unadopted(v state.View, node, cluster string, pod *corev1.Pod) (state.Pod, error) {
	addr, err := netip.ParseAddr(pod.Status.PodIP)
	if err != nil || !addr.Is4() {
		return state.Pod{}, fmt.Errorf("it has no IPv4 address, and its phase is %s", pod.Status.Phase)
	}
	manifest, err := json.Marshal(reduced(pod))
	if err != nil {
		return state.Pod{}, err
	}
	p := state.Pod{
		Name: meshName(v, pod, cluster), UID: string(pod.UID), Manifest: manifest, Addr: addr, Node: node, Created: pod.CreationTimestamp.Time,
		Kubernetes: &state.KubernetesPod{Namespace: pod.Namespace, Name: pod.Name, Clusters: []string{cluster}},
	}
	for i, c := range slices.Concat(pod.Spec.InitContainers, pod.Spec.Containers) {
		p.Containers = append(p.Containers, state.Container{Name: c.Name, Image: c.Image, Init: i < len(pod.Spec.InitContainers)})
	}
	return p, nil
}

// reduced returns what every node of the mesh may know of a pod. Commands and environments can hold secrets, so they are left out.
func reduced(pod *corev1.Pod) corev1.Pod {
	out := corev1.Pod{
		TypeMeta:   metav1.TypeMeta{APIVersion: "v1", Kind: "Pod"},
		ObjectMeta: metav1.ObjectMeta{Name: pod.Name, Namespace: pod.Namespace, Labels: pod.Labels, Annotations: map[string]string{}},
		Spec: corev1.PodSpec{
			Hostname: pod.Spec.Hostname, Subdomain: pod.Spec.Subdomain, ServiceAccountName: pod.Spec.ServiceAccountName,
			InitContainers: reducedContainers(pod.Spec.InitContainers), Containers: reducedContainers(pod.Spec.Containers),
		},
	}
	for _, v := range pod.Spec.Volumes {
		out.Spec.Volumes = append(out.Spec.Volumes, corev1.Volume{Name: v.Name})
	}
	for key, value := range pod.Annotations {
		if domain, _, _ := strings.Cut(key, "/"); domain == "drover.dev" || strings.HasSuffix(domain, ".drover.dev") {
			out.Annotations[key] = value
		}
	}
	return out
}

func reducedContainers(all []corev1.Container) (out []corev1.Container) {
	for _, c := range all {
		out = append(out, corev1.Container{Name: c.Name, Image: c.Image, Ports: c.Ports, Resources: c.Resources, RestartPolicy: c.RestartPolicy})
	}
	return out
}
