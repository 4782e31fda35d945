package state

import (
	"encoding/base64"
	"fmt"
	"net/netip"
	"slices"

	"github.com/drover-mesh/drover/state/internal/table"
)

// A Node is a host of the mesh: what its agent reported at its last start, and what operators have set. Its maps and slices must
// not be modified.
type Node struct {
	Name string `json:"name"`
	// Site is the node's location. Several nodes may share one.
	Site string `json:"site"`
	// Addr is the QUIC (UDP) address for control, bulk data and Raft.
	Addr netip.AddrPort `json:"addr"`
	// Gossip is memberlist's UDP and TCP address.
	Gossip netip.AddrPort `json:"gossip"`
	// Arch is Go's name of the CPU architecture, such as "amd64".
	Arch string `json:"arch"`
	// Version is the agent's version, followed by its feature level: see [VersionWithLevel] and [Node.Agent].
	Version string `json:"version"`
	// Enrols means that the node has the mesh's CA key, and can admit nodes.
	Enrols bool `json:"enrols,omitempty"`
	// Server means that the node stores the Raft log and votes.
	Server bool `json:"server,omitempty"`
	// Capacity is how much pods may request in total.
	Capacity Resources `json:"capacity,omitzero"`
	// CRIU is the CRIU version, such as "4.2.1", or "" if it is not installed.
	CRIU string `json:"criu,omitempty"`
	// Kernel is the kernel release.
	Kernel string `json:"kernel,omitempty"`
	// CPUFlags are the CPU features that programs may use, sorted.
	CPUFlags []string `json:"cpuFlags,omitempty"`
	// Tunnels are the node's WireGuard endpoints, oldest first: none without encryption, and two during a key rotation.
	Tunnels []Tunnel `json:"tunnels,omitempty"`
	// Endpoints are the IP addresses or DNS names at which hosts outside the tunnels reach the node, if not at Addr.
	Endpoints []string `json:"endpoints,omitempty"`
	// Configured are the labels from the node's configuration file.
	Configured map[string]string `json:"configured,omitempty"`

	// Set are the labels that operators set, see [Node.Labels].
	Set map[string]string `json:"set,omitempty"`
	// Cordoned means that no pod may be started on the node or moved to it.
	Cordoned bool `json:"cordoned,omitempty"`
	// Taints are set by [TaintNode], and sorted.
	Taints []Taint `json:"taints,omitempty"`
	// Kubernetes is set by [JoinCluster], and nil for a plain host.
	Kubernetes *KubernetesNode `json:"kubernetes,omitempty"`
	// Alarms are set by [SetAlarm], and sorted by name. Evacuation is set by [Evacuate].
	Alarms     []Alarm    `json:"alarms,omitempty"`
	Evacuation Evacuation `json:"evacuation,omitzero"`
}

// A Tunnel is a node's WireGuard endpoint for pod traffic. Endpoints of the same generation are peers.
type Tunnel struct {
	Generation uint64 `json:"generation"` // 1 or more
	Key        string `json:"key"`        // public key, in base64
	Port       uint16 `json:"port"`       // UDP, at the node's address
}

// Limits on the size of a node's record, which the log has to store.
const (
	maxNodeText = 128 // longest free text, in bytes
	maxCPUFlags = 256
	maxCPUFlag  = 32 // longest name of a flag, in bytes
)

// RegisterNode adds a node, or replaces what it reported before. What operators have set is kept. An agent below the mesh's
// feature level is refused.
type RegisterNode struct {
	Node Node `json:"node"`
}

// Kind implements [Command].
func (RegisterNode) Kind() Kind { return KindRegisterNode }

func (c RegisterNode) requires() (FeatureLevel, string) {
	if len(c.Node.Endpoints) > 0 {
		return LevelNAT, behindNAT
	}
	if c.Node.Alarmed() || c.Node.Evacuation != (Evacuation{}) {
		return SetAlarm{}.requires()
	}
	if len(c.Node.Taints) > 0 {
		return TaintNode{}.requires()
	}
	if c.Node.Kubernetes != nil {
		return LevelKubernetes, "a Kubernetes node"
	}
	return LevelBase, ""
}

func (c RegisterNode) apply(m *Machine) Result {
	n := c.Node
	if reason := checkName("name of the node", n.Name); reason != "" {
		return refused("%s", reason)
	}
	if reason := checkName("site of node "+n.Name, n.Site); reason != "" {
		return refused("%s", reason)
	}
	switch e := table.At(m.t.enrolments, n.Name); {
	case e.Removed:
		return refused("node %s was removed from the mesh", n.Name).withHint("join it again, with a new token")
	case e.Generation == 0 && !table.Has(m.t.nodes, n.Name) && m.View().Rotation(KeyCA).Busy(): // the old CA's key can sign any name
		return refused("node %s is new, and the mesh is rotating its CA", n.Name).withHint("wait for drover mesh rotate-ca, then give it a new identity")
	case n.Server && e.Generation > 0 && !e.Server:
		return refused("node %s is configured as a server, and was admitted as a plain node", n.Name).
			withHint("take role: server out of its configuration, or remove it and join it again with a token for servers")
	}
	if reason := checkLabels(n.Configured); reason != "" {
		return refused("node %s: %s", n.Name, reason)
	}
	if reason := checkFlags(n.CPUFlags); reason != "" {
		return refused("node %s: %s", n.Name, reason)
	}
	if reason := n.CheckContact(); reason != "" {
		return refused("node %s: %s", n.Name, reason)
	}
	if n.Capacity.CPU < 0 || n.Capacity.Memory < 0 {
		return refused("node %s: its capacity is negative", n.Name)
	}
	n.Arch, n.Version = clip(n.Arch, maxNodeText), clip(n.Version, maxNodeText)
	n.CRIU, n.Kernel = clip(n.CRIU, maxNodeText), clip(n.Kernel, maxNodeText)
	_, level := n.Agent()
	if r := m.View().admitLevel(n.Name, level); !r.OK {
		return r
	}
	if r := m.View().admitAddresses(n); !r.OK {
		return r
	}
	if r := m.View().admitNAT(n); !r.OK {
		return r
	}
	n.Capacity = m.believedCapacity(n)
	before := table.At(m.t.nodes, n.Name)
	n.Set, n.Cordoned, n.Taints, n.Kubernetes = before.Set, before.Cordoned, before.Taints, before.Kubernetes
	n.Alarms, n.Evacuation = before.Alarms, before.Evacuation
	m.putNode(n)
	return Result{OK: true}
}

func checkTunnels(all []Tunnel) (reason string) {
	if len(all) > 2 {
		return fmt.Sprintf("it has %d tunnels: want one, and another while keys are changed", len(all))
	}
	before := uint64(0)
	for _, t := range all {
		if key, err := base64.StdEncoding.DecodeString(t.Key); err != nil || len(key) != 32 {
			return fmt.Sprintf("%.60q is no public key of a tunnel", t.Key)
		}
		if t.Port == 0 || t.Generation <= before {
			return fmt.Sprintf("its tunnel of generation %d on port %d can't be", t.Generation, t.Port)
		}
		before = t.Generation
	}
	return ""
}

func checkFlags(flags []string) (reason string) {
	if len(flags) > maxCPUFlags {
		return fmt.Sprintf("it has %d CPU flags, more than the %d that are kept", len(flags), maxCPUFlags)
	}
	for _, f := range flags {
		if f == "" || len(f) > maxCPUFlag || clip(f, maxCPUFlag) != f {
			return fmt.Sprintf("%.40q is no CPU flag", f)
		}
	}
	if !slices.IsSorted(flags) {
		return "its CPU flags are not sorted"
	}
	return ""
}

// CordonNode cordons or uncordons a node. A cordoned node gets no new pods or migrations. Its pods stay, and reserved migrations
// finish. It is idempotent.
type CordonNode struct {
	Name     string `json:"name"`
	Cordoned bool   `json:"cordoned"`
}

// Kind implements [Command].
func (CordonNode) Kind() Kind { return KindCordonNode }

func (c CordonNode) apply(m *Machine) Result {
	n, ok := table.Get(m.t.nodes, c.Name)
	if !ok {
		return refused("%s", unknownNode(c.Name))
	}
	n.Cordoned, n.Evacuation.OwnsCordon = c.Cordoned, false
	m.putNode(n)
	return Result{OK: true}
}

// Closed returns why a node can't take a pod, or "". Commands are applied in order, so concurrent placements never overcommit a
// node. Only a node that registers again with less capacity can be overcommitted.
func (v View) Closed(node, uid string, needs Needs) (reason string) {
	return v.closed(node, uid, needs, false)
}

func (v View) closed(node, uid string, needs Needs, ignoreCordon bool) (reason string) {
	n, ok := table.Get(v.t.nodes, node)
	switch {
	case !ok:
		return unknownNode(node)
	case n.Cordoned && !needs.Daemon && !ignoreCordon:
		return fmt.Sprintf("node %s is cordoned", node)
	}
	pod, _ := v.PodByUID(uid)
	if why := n.wrongKind(pod.Kubernetes != nil); why != "" {
		return fmt.Sprintf("node %s can't take the pod: %s", node, why)
	}
	if lack := n.shortage(v.allocation(node, uid).Requested, needs); lack != "" {
		return fmt.Sprintf("node %s has no room: %s", node, lack)
	}
	return v.checkSpareCopies(node, uid, needs.Volumes)
}
