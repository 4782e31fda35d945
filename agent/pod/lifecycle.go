package pod

import (
	"time"

	corev1 "k8s.io/api/core/v1"
)

// Hook is a postStart or preStop hook. At most one field is set.
type Hook struct {
	Exec  []string
	HTTP  *HTTPProbe // any response is a success, as for the kubelet
	Sleep time.Duration
}

// hooks returns a container's hooks; each may be nil.
func hooks(c *corev1.Container) (postStart, preStop *Hook) {
	if c == nil || c.Lifecycle == nil {
		return nil, nil
	}
	return newHook(c.Lifecycle.PostStart, c), newHook(c.Lifecycle.PreStop, c)
}

func newHook(h *corev1.LifecycleHandler, c *corev1.Container) *Hook {
	switch {
	case h == nil:
	case h.Exec != nil:
		return &Hook{Exec: h.Exec.Command}
	case h.HTTPGet != nil:
		return &Hook{HTTP: newHTTPProbe(h.HTTPGet, c)}
	case h.Sleep != nil:
		return &Hook{Sleep: time.Duration(min(h.Sleep.Seconds, maxGrace)) * time.Second}
	}
	return nil
}

// Sidecar reports whether a container is an init container that keeps running beside the others.
func (m *Manifest) Sidecar(container string) bool {
	for i := range m.pod.Spec.InitContainers {
		if c := &m.pod.Spec.InitContainers[i]; c.Name == container {
			return c.RestartPolicy != nil && *c.RestartPolicy == corev1.ContainerRestartPolicyAlways
		}
	}
	return false
}

// peakRequests returns Kubernetes' effective request: the most that the containers which run at the same time request.
func (m *Manifest) peakRequests() (peakCPU, peakMemory int64) {
	var runningCPU, runningMemory int64
	for _, c := range m.Containers() {
		cpu, memory := requests(m.container(c.Name))
		peakCPU, peakMemory = max(peakCPU, runningCPU+cpu), max(peakMemory, runningMemory+memory)
		if !c.Init || m.Sidecar(c.Name) {
			runningCPU, runningMemory = runningCPU+cpu, runningMemory+memory
		}
	}
	return peakCPU, peakMemory
}
