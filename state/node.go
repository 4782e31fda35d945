package state

import (
	"encoding/base64"
	"fmt"
	"net/netip"
	"slices"
)

// A Node is a host of the mesh: what it said of itself when its agent last started, and what operators have set
// since. Nobody may modify its maps and slices.
type Node struct {
	Name string `json:"name"`
	// Site is where the node stands; several nodes may share one.
	Site string `json:"site"`
	// Addr takes QUIC (UDP): control, bulk data and Raft.
	Addr netip.AddrPort `json:"addr"`
	// Gossip takes memberlist's UDP and TCP.
	Gossip netip.AddrPort `json:"gossip"`
	// Arch is Go's name of the CPU architecture, such as "amd64".
	Arch string `json:"arch"`
	// Version is the agent's version, followed by its feature level: see [VersionWithLevel] and [Node.Agent].
	Version string `json:"version"`
	// Enrols says that it has the key of the mesh's authority, and can admit nodes.
	Enrols bool `json:"enrols,omitempty"`
	// Server says that it holds Raft's log and votes.
	Server bool `json:"server,omitempty"`
	// Capacity is what pods may request of it.
	Capacity Resources `json:"capacity,omitzero"`
	// CRIU is the version of its CRIU, such as "4.2.1"; "" if it has none.
	CRIU string `json:"criu,omitempty"`
	// Kernel is the release of its kernel.
	Kernel string `json:"kernel,omitempty"`
	// CPUFlags name the features of its CPU that programs may use, sorted.
	CPUFlags []string `json:"cpuFlags,omitempty"`
	// Tunnels are the ends of its encrypted tunnels, the older first: none without encryption, two while keys are changed.
	Tunnels []Tunnel `json:"tunnels,omitempty"`
	// Configured are the labels of its configuration file.
	Configured map[string]string `json:"configured,omitempty"`

	// Set are the labels that operators gave it. See [Node.Labels].
	Set map[string]string `json:"set,omitempty"`
	// Cordoned says that no pod may be started on it or moved to it.
	Cordoned bool `json:"cordoned,omitempty"`
}

// A Tunnel is a node's end of the tunnels (WireGuard) that carry the packets of pods to it. Ends of the same generation speak to
// each other.
type Tunnel struct {
	Generation uint64 `json:"generation"` // 1 or more
	Key        string `json:"key"`        // the public one, in base64
	Port       uint16 `json:"port"`       // UDP, at the node's address
}

// Bounds of a node's description: the log keeps it.
const (
	maxNodeText = 128 // longest free text, in bytes
	maxCPUFlags = 256
	maxCPUFlag  = 32 // longest name of a flag, in bytes
)

// RegisterNode makes a node known, or replaces what it said of itself before. What operators set stays.
type RegisterNode struct {
	Node Node `json:"node"`
}

// Kind implements [Command].
func (RegisterNode) Kind() Kind { return KindRegisterNode }

func (c RegisterNode) apply(m *Machine) Result {
	n := c.Node
	if reason := checkName("name of the node", n.Name); reason != "" {
		return refused("%s", reason)
	}
	if reason := checkName("site of node "+n.Name, n.Site); reason != "" {
		return refused("%s", reason)
	}
	switch e := m.t.enrolments.at(n.Name); {
	case e.Removed:
		return refused("node %s was removed from the mesh", n.Name).withCure("join it again, with a new token")
	case n.Server && e.Generation > 0 && !e.Server:
		return refused("node %s is configured as a server, and was admitted as a plain node", n.Name).
			withCure("take role: server out of its configuration, or remove it and join it again with a token for servers")
	}
	if reason := checkLabels(n.Configured); reason != "" {
		return refused("node %s: %s", n.Name, reason)
	}
	if reason := checkFlags(n.CPUFlags); reason != "" {
		return refused("node %s: %s", n.Name, reason)
	}
	if reason := checkTunnels(n.Tunnels); reason != "" {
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
	before := m.t.nodes.at(n.Name)
	n.Set, n.Cordoned = before.Set, before.Cordoned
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

// CordonNode keeps new pods and moves away from a node, or lets them come again. The pods that it has stay, and moves
// that are reserved already come to their end. Twice is once.
type CordonNode struct {
	Name     string `json:"name"`
	Cordoned bool   `json:"cordoned"`
}

// Kind implements [Command].
func (CordonNode) Kind() Kind { return KindCordonNode }

func (c CordonNode) apply(m *Machine) Result {
	n, ok := m.t.nodes.get(c.Name)
	if !ok {
		return refused("%s", unknownNode(c.Name))
	}
	n.Cordoned = c.Cordoned
	m.putNode(n)
	return Result{OK: true}
}

// Closed says why a pod may not come to a node, or returns "". Since commands come one after the other, pods never request
// more of a node than it has, however many are placed at the same time, unless the node comes back with less.
func (v View) Closed(node, uid string, needs Needs) (reason string) {
	n, ok := v.t.nodes.get(node)
	switch {
	case !ok:
		return unknownNode(node)
	case n.Cordoned:
		return fmt.Sprintf("node %s is cordoned", node)
	}
	if lack := n.lacks(v.allocation(node, uid).Requested, needs); lack != "" {
		return fmt.Sprintf("node %s has no room: %s", node, lack)
	}
	return ""
}
