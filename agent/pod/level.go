package pod

import (
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/drover-mesh/drover/agent/internal/podconfig/sleeppolicy"
	"github.com/drover-mesh/drover/state"
)

// Requires returns the feature level from which every agent accepts the manifest, and the feature that needs it.
func (m *Manifest) Requires() (level state.FeatureLevel, feature string) {
	level, feature = TemplateRequires(m.pod.Annotations, &m.pod.Spec)
	uses := func(what string, used bool) {
		if used && feature == "" {
			level, feature = state.LevelObjects, "a pod with "+what
		}
	}
	spec := &m.pod.Spec
	uses("a namespace", m.pod.Namespace != "" && m.pod.Namespace != state.DefaultNamespace)
	uses("dnsPolicy "+string(spec.DNSPolicy), spec.DNSPolicy == corev1.DNSClusterFirst || spec.DNSPolicy == corev1.DNSClusterFirstWithHostNet)
	uses("subdomain", spec.Subdomain != "")
	uses("imagePullSecrets", len(spec.ImagePullSecrets) > 0)
	uses("affinity", spec.Affinity != nil && *spec.Affinity != corev1.Affinity{})
	uses("tolerations", len(spec.Tolerations) > 0)
	uses("topologySpreadConstraints", len(spec.TopologySpreadConstraints) > 0)
	for _, v := range spec.Volumes {
		uses("a configMap, secret, projected or downwardAPI volume", v.ConfigMap != nil || v.Secret != nil || v.Projected != nil || v.DownwardAPI != nil)
	}
	for _, c := range slices.Concat(spec.InitContainers, spec.Containers) {
		uses("a sidecar", c.RestartPolicy != nil)
		uses("lifecycle hooks", c.Lifecycle != nil && *c.Lifecycle != corev1.Lifecycle{})
		uses("envFrom", len(c.EnvFrom) > 0)
		uses("a variable from a ConfigMap, a Secret or its node", slices.ContainsFunc(c.Env, comesFromOutside))
		uses("subPathExpr", slices.ContainsFunc(c.VolumeMounts, func(v corev1.VolumeMount) bool { return v.SubPathExpr != "" }))
		for _, p := range []*corev1.Probe{c.StartupProbe, c.LivenessProbe, c.ReadinessProbe} {
			uses("a gRPC probe", p != nil && p.GRPC != nil)
		}
	}
	return level, feature
}

// TemplateRequires is like [Manifest.Requires], for a pod or template in a mesh that has [state.LevelObjects].
func TemplateRequires(annotations map[string]string, spec *corev1.PodSpec) (level state.FeatureLevel, feature string) {
	if level, feature = AnnotationsRequire(annotations); level > state.LevelWorkloads {
		return level, feature
	}
	for _, c := range slices.Concat(spec.InitContainers, spec.Containers) {
		var names []string
		for _, v := range c.Env {
			names = append(names, v.Name)
		}
		for _, from := range c.EnvFrom {
			names = append(names, from.Prefix)
		}
		if i := slices.IndexFunc(names, func(name string) bool { return name != "" && len(validation.IsEnvVarName(name)) > 0 }); i >= 0 {
			return state.LevelWorkloads, fmt.Sprintf("the variable name %.64q", names[i])
		}
	}
	return level, feature
}

// AnnotationsRequire is like [Manifest.Requires], for the annotations of a pod or a template alone.
func AnnotationsRequire(annotations map[string]string) (level state.FeatureLevel, feature string) {
	for _, key := range sleeppolicy.Keys() {
		if _, set := annotations[key]; set {
			return state.LevelSleep, "a pod with the annotation " + key
		}
	}
	for _, key := range policyKeys() {
		if _, set := annotations[key]; set {
			return state.LevelPlacement, "a pod with the annotation " + key
		}
	}
	return state.LevelBase, ""
}

func comesFromOutside(v corev1.EnvVar) bool {
	from := v.ValueFrom
	return from != nil && (from.ConfigMapKeyRef != nil || from.SecretKeyRef != nil ||
		from.FieldRef != nil && slices.Contains([]string{"spec.nodeName", "status.hostIP", "status.hostIPs"}, from.FieldRef.FieldPath))
}
