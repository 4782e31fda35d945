package state

import (
	"fmt"
	"slices"
)

// A HostPort is a port at which every node passes on to a pod what hosts outside the mesh send there, wherever the pod is.
type HostPort struct {
	Port     uint16     `json:"port"` // the nodes'
	Protocol IPProtocol `json:"protocol"`
	To       uint16     `json:"to"` // the pod's
}

// IPProtocol is one that has ports, by its name in Kubernetes.
type IPProtocol string

// The protocols that host ports may have.
const (
	TCP IPProtocol = "TCP"
	UDP IPProtocol = "UDP"
)

// maxHostPorts bounds those of one pod.
const maxHostPorts = 256

// same tells whether nodes can't tell the two apart.
func (p HostPort) same(other HostPort) bool {
	return p.Port == other.Port && p.Protocol == other.Protocol
}

func (p HostPort) String() string { return fmt.Sprintf("%d/%s", p.Port, p.Protocol) }

// refuseHostPorts says what is wrong with the host ports of one pod.
func refuseHostPorts(ports []HostPort) (reason string) {
	if len(ports) > maxHostPorts {
		return fmt.Sprintf("it has %d host ports: at most %d are kept", len(ports), maxHostPorts)
	}
	for i, p := range ports {
		if p.Port == 0 || p.To == 0 || p.Protocol != TCP && p.Protocol != UDP {
			return fmt.Sprintf("host port %.40s, which leads to %d: want ports from 1 to 65535, and %s or %s", p, p.To, TCP, UDP)
		}
		if slices.ContainsFunc(ports[:i], p.same) {
			return fmt.Sprintf("it has host port %s twice", p)
		}
	}
	return ""
}

// takenPorts says which host ports a new pod can't have: each is one pod's in the whole mesh, since every node passes it on.
func (v View) takenPorts(needs Needs) (reasons []string) {
	for _, p := range needs.HostPorts {
		if v.ownPort(p.Port) {
			reasons = append(reasons, fmt.Sprintf("port %d is the mesh's own", p.Port))
		}
		if pod, ok := v.t.podByHostPort.get(p.String()); ok {
			reasons = append(reasons, fmt.Sprintf("host port %s leads to pod %s already, at every node", p, pod))
		}
	}
	return reasons
}

// ownPort tells whether nodes speak to each other by a port.
func (v View) ownPort(port uint16) bool {
	for _, n := range v.t.nodes.all() {
		if port == n.Addr.Port() || port == n.Gossip.Port() || slices.ContainsFunc(n.Tunnels, func(t Tunnel) bool { return t.Port == port }) {
			return true
		}
	}
	return false
}
