package state

import (
	"fmt"
	"slices"

	"github.com/drover-mesh/drover/state/internal/table"
)

// A HostPort is a port on which every node forwards outside traffic to a pod, wherever the pod runs. But see [View.LocalPorts].
type HostPort struct {
	Port     uint16     `json:"port"` // on the nodes
	Protocol IPProtocol `json:"protocol"`
	To       uint16     `json:"to"` // in the pod
}

// IPProtocol is a transport protocol, by its Kubernetes name.
type IPProtocol string

// The protocols that host ports may have.
const (
	TCP IPProtocol = "TCP"
	UDP IPProtocol = "UDP"
)

// maxHostPorts is the limit per pod.
const maxHostPorts = 256

// conflicts reports whether both use the same port and protocol on the nodes.
func (p HostPort) conflicts(other HostPort) bool {
	return p.Port == other.Port && p.Protocol == other.Protocol
}

func (p HostPort) String() string { return fmt.Sprintf("%d/%s", p.Port, p.Protocol) }

// checkHostPorts returns why a pod's host ports are invalid, or "".
func checkHostPorts(ports []HostPort) (reason string) {
	if len(ports) > maxHostPorts {
		return fmt.Sprintf("it has %d host ports: at most %d are kept", len(ports), maxHostPorts)
	}
	for i, p := range ports {
		if p.Port == 0 || p.To == 0 || p.Protocol != TCP && p.Protocol != UDP {
			return fmt.Sprintf("host port %.40s, which leads to %d: want ports from 1 to 65535, and %s or %s", p, p.To, TCP, UDP)
		}
		if slices.ContainsFunc(ports[:i], p.conflicts) {
			return fmt.Sprintf("it has host port %s twice", p)
		}
	}
	return ""
}

// LocalPorts reports whether a pod has its host ports only on its own node. That is so for a DaemonSet's pods, which never move.
func (v View) LocalPorts(needs Needs) bool { return needs.Daemon && v.t.level >= LevelWorkloads }

// portConflicts returns why a new pod can't have its host ports on a node.
func (v View) portConflicts(needs Needs, node string) (reasons []string) {
	for _, p := range needs.HostPorts {
		if v.usedByMesh(p.Port) {
			reasons = append(reasons, fmt.Sprintf("port %d is the mesh's own", p.Port))
		}
		if pod, where := v.hostPortUser(p, needs, node); pod != "" {
			reasons = append(reasons, fmt.Sprintf("host port %s leads to pod %s already, at %s", p, pod, where))
		}
		if service, ok := table.Get(v.t.serviceByClaim, p.String()); ok {
			reasons = append(reasons, fmt.Sprintf("host port %s is a node port of %s", p, service))
		}
	}
	return reasons
}

// hostPortUser returns a pod that has the port where a new pod on the node would have it, or "".
func (v View) hostPortUser(p HostPort, needs Needs, node string) (pod, where string) {
	for name := range v.t.podsByPort.names(p.String()) {
		switch other := table.At(v.t.pods, name); {
		case !v.LocalPorts(other.Needs):
			return name, "every node"
		case !v.LocalPorts(needs) || other.Node == node:
			return name, other.Node
		}
	}
	return "", ""
}

// usedByMesh reports whether any node uses the port for mesh traffic.
func (v View) usedByMesh(port uint16) bool {
	for _, n := range table.All(v.t.nodes) {
		if port == n.Addr.Port() || port == n.Gossip.Port() || slices.ContainsFunc(n.Tunnels, func(t Tunnel) bool { return t.Port == port }) {
			return true
		}
	}
	return false
}
