package pod

import (
	"cmp"

	corev1 "k8s.io/api/core/v1"
)

// UseServices sets the function that returns the variables of a namespace's Services, whenever a container starts. It must not
// need a quorum. Call it before any other method.
func (r *Runtime) UseServices(variables func(namespace string) map[string]string) {
	r.services = variables
}

func (s Spec) linksServices() bool {
	enabled := s.Manifest.pod.Spec.EnableServiceLinks
	return s.KubeletEnv && (enabled == nil || *enabled)
}

// withServices returns s with the current variables of Services. They are no inputs, or nearly every move would carry one more tmpfs.
func (r *Runtime) withServices(s Spec) Spec {
	if r.services != nil && s.linksServices() {
		s.services = r.services(cmp.Or(s.Manifest.pod.Namespace, corev1.NamespaceDefault))
	}
	return s
}
