package pod

import (
	"fmt"

	corev1 "k8s.io/api/core/v1"
)

// validateInitContainers checks what only sidecars may have.
func (e *ManifestError) validateInitContainers(containers []corev1.Container) {
	for i := range containers {
		at, c := fmt.Sprintf("spec.initContainers[%d].", i), &containers[i]
		if c.RestartPolicy != nil {
			if *c.RestartPolicy != corev1.ContainerRestartPolicyAlways {
				e.add(at+"restartPolicy", "%q is not supported: use Always for a sidecar, or remove it", *c.RestartPolicy)
			}
			continue
		}
		refuse := func(field string, set bool) {
			if set {
				e.add(at+field, "init containers run to completion, without probes or hooks; set restartPolicy: Always for a sidecar")
			}
		}
		postStart, preStop := hooks(c)
		refuse("lifecycle", postStart != nil || preStop != nil)
		refuse("startupProbe", c.StartupProbe != nil)
		refuse("livenessProbe", c.LivenessProbe != nil)
		refuse("readinessProbe", c.ReadinessProbe != nil)
	}
}

func (e *ManifestError) validateHook(at string, m *Manifest, h *corev1.LifecycleHandler, ports []corev1.ContainerPort) {
	if h == nil {
		return
	}
	kinds := e.validateActions(at, corev1.ProbeHandler{Exec: h.Exec, HTTPGet: h.HTTPGet}, ports)
	if h.Sleep != nil {
		kinds++
		if grace := int64(m.GracePeriod().Seconds()); h.Sleep.Seconds < 0 || h.Sleep.Seconds > grace {
			e.add(at+".sleep.seconds", "%d is not between 0 and terminationGracePeriodSeconds, which is %d", h.Sleep.Seconds, grace)
		}
	}
	if kinds != 1 {
		e.add(at, "exactly one of exec, httpGet and sleep is required")
	}
}
