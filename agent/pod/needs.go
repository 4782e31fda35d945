package pod

import (
	"cmp"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/drover-mesh/drover/state"
)

// Needs returns what the pod requires of its node.
func (m *Manifest) Needs() state.Needs {
	spec := &m.pod.Spec
	n := state.Needs{Selector: spec.NodeSelector}
	n.CPU, n.Memory = m.peakRequests()
	for i := range spec.Containers {
		n.HostPorts = append(n.HostPorts, hostPorts(spec.Containers[i].Ports)...)
	}
	for _, v := range m.Volumes() {
		switch v.Kind {
		case HostVolume:
			n.Pinned = fmt.Sprintf("its volume %s is the hostPath %s", v.Name, v.Path)
		case NamedVolume:
			n.Volumes = append(n.Volumes, v.Claim)
		case DiskVolume, MemoryVolume:
		}
	}
	for _, list := range [][]corev1.Container{spec.InitContainers, spec.Containers} {
		for i := range list {
			if m.security(&list[i]).seccomp.Type == corev1.SeccompProfileTypeLocalhost {
				n.Pinned = fmt.Sprintf("container %s uses a Localhost seccomp profile", list[i].Name)
			}
		}
	}
	n.Placement = readPlacement(&m.pod, &ManifestError{}) // validated when the manifest was parsed
	slices.Sort(n.Volumes)
	n.Volumes = slices.Compact(n.Volumes)
	return n
}

// requests returns a container's requests, in millicores and bytes. A request that is not set defaults to the limit.
func requests(c *corev1.Container) (cpu, memory int64) {
	requested := func(name corev1.ResourceName) (q int64) {
		quantity, ok := c.Resources.Requests[name]
		if !ok {
			quantity = c.Resources.Limits[name]
		}
		if name == corev1.ResourceCPU {
			return quantity.MilliValue()
		}
		return quantity.Value()
	}
	return requested(corev1.ResourceCPU), requested(corev1.ResourceMemory)
}

func hostPorts(ports []corev1.ContainerPort) []state.HostPort {
	var all []state.HostPort
	for _, p := range ports {
		if p.HostPort != 0 {
			protocol := cmp.Or(p.Protocol, corev1.ProtocolTCP)
			all = append(all, state.HostPort{Port: uint16(p.HostPort), Protocol: state.IPProtocol(protocol), To: uint16(p.ContainerPort)})
		}
	}
	return all
}
