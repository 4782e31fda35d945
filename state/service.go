package state

import (
	"cmp"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"net/netip"
	"slices"

	"github.com/drover-mesh/drover/state/internal/table"
)

// The range of node ports, as in Kubernetes.
const (
	MinNodePort = 30000
	MaxNodePort = 32767
)

// ServiceAddress is what the mesh has allocated to a Service. Addresses are IPv4.
type ServiceAddress struct {
	// ClusterIP is zero for a headless or ExternalName Service.
	ClusterIP      netip.Addr `json:"clusterIP,omitzero"`
	LoadBalancerIP netip.Addr `json:"loadBalancerIP,omitzero"`
	NodePorts      []NodePort `json:"nodePorts,omitempty"`
	// Pending tells the user why an address or port is missing, and what to do. It is "" if the Service has them all.
	Pending string `json:"pending,omitempty"`
}

// A NodePort is a port on every node that leads to a Service's port.
type NodePort struct {
	Protocol IPProtocol `json:"protocol"`
	Port     uint16     `json:"port"`
	NodePort uint16     `json:"nodePort"`
}

func (p NodePort) id() string { return HostPort{Port: p.NodePort, Protocol: p.Protocol}.String() }

// claims returns the keys of a in serviceByClaim.
func (a ServiceAddress) claims() (ids []string) {
	for _, addr := range []netip.Addr{a.ClusterIP, a.LoadBalancerIP} {
		if addr.IsValid() {
			ids = append(ids, addr.String())
		}
	}
	for _, p := range a.NodePorts {
		ids = append(ids, p.id())
	}
	return ids
}

// ServiceAddress returns the addresses of a Service. From [LevelNetwork] on, every Service has a record.
func (v View) ServiceAddress(key ObjectKey) (ServiceAddress, bool) {
	a, ok := table.Get(v.t.services, key.id())
	a.NodePorts = slices.Clone(a.NodePorts)
	return a, ok
}

// serviceSpec is the part of a Service's manifest that asks for addresses.
type serviceSpec struct {
	Type              string     `json:"type"`
	ClusterIP         string     `json:"clusterIP"`
	ClusterIPs        []string   `json:"clusterIPs"`
	LoadBalancerIP    string     `json:"loadBalancerIP"`
	AllocateNodePorts *bool      `json:"allocateLoadBalancerNodePorts"`
	Ports             []NodePort `json:"ports"`
}

// assignPending allocates what Services lack. Pool addresses are handed out last, so that none that a manifest names is given away.
func (m *Machine) assignPending() {
	if m.t.level < LevelNetwork {
		return
	}
	for _, fromPool := range []bool{false, true} {
		for id := range m.t.objectsByKind.names(string(ObjectService)) {
			if a, ok := table.Get(m.t.services, id); !ok || a.Pending != "" {
				m.assign(table.At(m.t.objects, id), fromPool)
			}
		}
	}
}

// assign gives a Service as much of what it asks for as is free, and prefers what it had. It returns why a new manifest must be
// refused, or "". Waiting for other network settings is no such reason.
func (m *Machine) assign(o Object, fromPool bool) (reason string) {
	key := o.Key()
	old := table.At(m.t.services, key.id())
	m.dropService(key)
	var manifest struct {
		Spec serviceSpec `json:"spec"`
	}
	var a ServiceAddress
	err := json.Unmarshal(o.Manifest, &manifest)
	v, spec := m.View(), manifest.Spec
	switch want := cmp.Or(spec.ClusterIP, cmp.Or(spec.ClusterIPs...)); {
	case err != nil: // its text may differ between Go versions
		reason = "its spec has an invalid type, address or port: correct the manifest"
	case spec.Type != "ExternalName" && want != "None":
		if clash := v.checkNodesOutside(v.Network().ranges()...); clash != "" {
			a.Pending = clash + ": choose another with drover mesh network --service-cidr or --load-balancer-pool"
			break
		}
		var ports, balancer string
		a.ClusterIP, reason = v.clusterIP(key, want, old.ClusterIP)
		if spec.Type == "NodePort" || spec.Type == "LoadBalancer" {
			a.NodePorts, ports = v.nodePorts(key, spec, old.NodePorts)
		}
		if spec.Type == "LoadBalancer" {
			if a.LoadBalancerIP, balancer = v.loadBalancerIP(spec.LoadBalancerIP, old.LoadBalancerIP, fromPool); !a.LoadBalancerIP.IsValid() {
				a.Pending = "the load balancer pool has no free address: add some with drover mesh network --load-balancer-pool CIDR"
			}
		}
		reason = cmp.Or(reason, ports, balancer)
	}
	a.Pending = cmp.Or(reason, a.Pending)
	m.putService(key, a)
	return reason
}

func (v View) clusterIP(key ObjectKey, want string, old netip.Addr) (addr netip.Addr, reason string) {
	cidr := v.Network().ServiceCIDR
	if want != "" {
		return v.requestedAddr("clusterIP", want, "the Service CIDR "+cidr.String(), cidr.Contains)
	}
	if old.IsValid() {
		return old, ""
	}
	found := probe(key, 1<<(32-cidr.Bits())-2, func(i uint32) bool { // without the first and the last address
		addr = netip.AddrFrom4([4]byte(binary.BigEndian.AppendUint32(nil, addrKey(cidr.Addr())+1+i)))
		return v.addrUser(addr) == ""
	})
	if !found {
		return netip.Addr{}, fmt.Sprintf("no address is left in the Service CIDR %s: widen it with drover mesh network --service-cidr CIDR", cidr)
	}
	return addr, ""
}

func (v View) loadBalancerIP(want string, old netip.Addr, fromPool bool) (addr netip.Addr, reason string) {
	pool := v.t.network.LoadBalancerPool
	if want != "" && len(pool) > 0 {
		return v.requestedAddr("loadBalancerIP", want, "the load balancer pool", v.t.network.inPool)
	}
	if old.IsValid() || !fromPool {
		return old, ""
	}
	for _, p := range pool {
		for addr := p.Addr(); p.Contains(addr); addr = addr.Next() {
			if v.addrUser(addr) == "" {
				return addr, ""
			}
		}
	}
	return netip.Addr{}, ""
}

// requestedAddr returns the address that a field of the manifest names, or why the Service can't have it.
func (v View) requestedAddr(field, want, rangeName string, inRange func(netip.Addr) bool) (addr netip.Addr, reason string) {
	addr, err := netip.ParseAddr(want)
	if err != nil || !inRange(addr) {
		return netip.Addr{}, fmt.Sprintf("%s %.50q is not in %s: leave the field out, or see drover mesh network", field, want, rangeName)
	}
	if user := v.addrUser(addr); user != "" {
		return netip.Addr{}, fmt.Sprintf("%s %s is used by %s: choose another, or leave the field out", field, addr, user)
	}
	return addr, ""
}

func (v View) nodePorts(key ObjectKey, spec serviceSpec, old []NodePort) (ports []NodePort, reason string) {
	take := func(p NodePort) (user string) {
		if user = v.portUser(p); user == "" {
			ports = append(ports, p)
			table.Put(&v.t.serviceByClaim, p.id(), key) // only in this copy of the view
		}
		return user
	}
	var unnamed []NodePort
	for _, p := range spec.Ports {
		switch p.Protocol = cmp.Or(p.Protocol, TCP); {
		case p.Protocol != TCP && p.Protocol != UDP:
		case p.NodePort == 0:
			unnamed = append(unnamed, p)
		case p.NodePort < MinNodePort || p.NodePort > MaxNodePort:
			reason = fmt.Sprintf("nodePort %d is out of range: choose one from %d to %d", p.NodePort, MinNodePort, MaxNodePort)
		default:
			if user := take(p); user != "" {
				reason = fmt.Sprintf("nodePort %s is used by %s: choose another, or leave the field out", p.id(), user)
			}
		}
	}
	if spec.Type == "LoadBalancer" && spec.AllocateNodePorts != nil && !*spec.AllocateNodePorts {
		return ports, reason
	}
	unnamed = slices.DeleteFunc(unnamed, func(p NodePort) bool {
		i := slices.IndexFunc(old, func(had NodePort) bool { return had.Protocol == p.Protocol && had.Port == p.Port })
		return i >= 0 && take(old[i]) == ""
	})
	for _, p := range unnamed {
		if !probe(key, MaxNodePort-MinNodePort+1, func(i uint32) bool { p.NodePort = MinNodePort + uint16(i); return take(p) == "" }) {
			return ports, "no node port is left: delete a Service of type NodePort or LoadBalancer"
		}
	}
	return ports, reason
}

// probe tries the numbers below n until one is accepted. It starts at a hash of the key, so a deleted Service's address rarely goes
// to another one while clients still cache it. It never starts in the lowest sixteenth, which is left for manifests to name.
func probe(key ObjectKey, n uint32, accept func(uint32) bool) bool {
	start := n/16 + crc32.ChecksumIEEE([]byte(key.id()))%(n-n/16)
	for i := range n {
		if accept((start + i) % n) {
			return true
		}
	}
	return false
}

// addrUser names what has the address, or returns "".
func (v View) addrUser(addr netip.Addr) string {
	if key, ok := table.Get(v.t.serviceByClaim, addr.String()); ok {
		return key.String()
	}
	return ""
}

// portUser names what has the port on the nodes, or returns "".
func (v View) portUser(p NodePort) string {
	if key, ok := table.Get(v.t.serviceByClaim, p.id()); ok {
		return key.String()
	}
	for pod := range v.t.podsByPort.names(p.id()) {
		return "pod " + pod + " as a host port"
	}
	if v.usedByMesh(p.NodePort) {
		return "the mesh itself"
	}
	return ""
}
