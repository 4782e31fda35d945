package workloads

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/drover-mesh/drover/agent/pod"
	"github.com/drover-mesh/drover/state"
)

// versionLabel tells the versions of a Deployment's pods apart. Pods from before [state.LevelWorkloads] lack it.
const versionLabel = appsv1.DefaultDeploymentUniqueLabelKey

// A template returns the manifest that the pod of that name should have, or nil if the pod is exempt from updates.
type template func(name string) *corev1.Pod

// newPod returns a pod made from a template. The caller may change it.
func (w *workload) newPod(template *corev1.PodTemplateSpec, name string) *corev1.Pod {
	t := template.DeepCopy()
	if len(t.Annotations) > 0 {
		sum := sha256.Sum256(fmt.Appendf(nil, "%q", t.Annotations)) // fmt sorts the keys
		t.Annotations[pod.TemplateAnnotations] = hex.EncodeToString(sum[:8])
	}
	return &corev1.Pod{
		TypeMeta:   metav1.TypeMeta{APIVersion: "v1", Kind: string(state.ObjectPod)},
		ObjectMeta: metav1.ObjectMeta{Name: name, Namespace: w.object.Namespace, Labels: t.Labels, Annotations: t.Annotations},
		Spec:       t.Spec,
	}
}

// templateOf returns the template that a pod was made from. It is empty for a missing manifest.
func templateOf(manifest []byte) *corev1.PodTemplateSpec {
	var t corev1.PodTemplateSpec
	_ = json.Unmarshal(manifest, &t) // it was validated
	delete(t.Annotations, pod.TemplateAnnotations)
	return &t
}

// essence returns what can't change in a workload's pod without replacing it.
func essence(manifest []byte) *corev1.PodTemplateSpec {
	t := templateOf(manifest)
	delete(t.Labels, versionLabel)
	t.Spec = *pod.WithoutDiskLimits(&t.Spec)
	return t
}

// compare marks the outdated pods. Another encoding of the same manifest must not start an update.
func (w *workload) compare(pods []replica, want template) {
	for i := range pods {
		r, p := &pods[i], want(pods[i].Name)
		wanted := w.encode(p)
		if p == nil || bytes.Equal(wanted, r.Manifest) {
			continue
		}
		r.outdated = !equality.Semantic.DeepEqual(essence(wanted), essence(r.Manifest))
		if has := templateOf(r.Manifest); !r.outdated && !equality.Semantic.DeepEqual(has.Spec, p.Spec) {
			r.amended, p.Labels = p, has.Labels
		}
	}
}

// amend passes new disk limits on to the pods that stay, at once. One of them may be stopped until it gets a higher limit.
func (w *workload) amend(kept []replica) {
	for _, r := range kept {
		if r.amended != nil {
			w.put(r.Object, r.amended)
		}
	}
}

func claimsOf(spec *corev1.PodSpec) (names []string) {
	for _, v := range spec.Volumes {
		if v.PersistentVolumeClaim != nil {
			names = append(names, v.PersistentVolumeClaim.ClaimName)
		}
	}
	return names
}

// exclusiveOf names what two versions of a pod must not use at the same time.
func exclusiveOf(spec *corev1.PodSpec) []string {
	all := claimsOf(spec)
	for _, c := range spec.Containers {
		for _, p := range c.Ports {
			if p.HostPort != 0 {
				all = append(all, fmt.Sprintf("%d/%s", p.HostPort, cmp.Or(p.Protocol, corev1.ProtocolTCP)))
			}
		}
	}
	return all
}

// stopsFirst reports whether an outdated pod has a claim or a host port that its successor needs.
func stopsFirst(pods []replica, next *corev1.PodSpec) bool {
	needed := exclusiveOf(next)
	return len(needed) > 0 && slices.ContainsFunc(pods, func(r replica) bool {
		return r.outdated && slices.ContainsFunc(slices.Concat(exclusiveOf(&templateOf(r.Manifest).Spec), exclusiveOf(&templateOf(r.pod.Manifest).Spec)),
			func(held string) bool { return slices.Contains(needed, held) })
	})
}

// unknownClaim says why an update waits if it would swap a claim for a new, empty volume that nobody has declared. Otherwise it
// returns "".
func unknownClaim(v state.View, namespace string, old, next *corev1.PodSpec) string {
	had, wants := claimsOf(old), claimsOf(next)
	dropped := slices.IndexFunc(had, func(name string) bool {
		_, exists := v.Volume(state.QualifiedName(namespace, name))
		return exists && !slices.Contains(wants, name)
	})
	if dropped < 0 || v.FeatureLevel() < state.LevelWorkloads {
		return ""
	}
	for _, name := range wants {
		_, exists := v.Volume(state.QualifiedName(namespace, name))
		if _, declared := v.Object(state.ObjectKey{Kind: state.ObjectClaim, Namespace: namespace, Name: name}); !exists && !declared {
			return fmt.Sprintf("claim %s does not exist, and would replace %s: correct claimName, or apply that PersistentVolumeClaim", name, had[dropped])
		}
	}
	return ""
}

// awaitsClaim reports whether the update has to wait for an [unknownClaim], and sets the reason.
func (w *workload) awaitsClaim(pods []replica, want template) bool {
	for _, r := range pods {
		if !r.outdated {
			continue
		}
		if why := unknownClaim(w.view, r.Namespace, &templateOf(r.Manifest).Spec, &want(r.Name).Spec); why != "" {
			w.status.Reason = why
			return true
		}
	}
	return false
}
