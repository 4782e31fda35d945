// Package install holds what the chart, the DaemonSet and the kubectl plugin agree on: the settings, the join Secret and the status
// of a node. Package host changes a node's files, package member makes it a member of the mesh, and package admin has the
// operations on a whole cluster.
package install

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"

	"sigs.k8s.io/yaml"

	"github.com/drover-mesh/drover/state"
)

// The names of the chart's objects.
const (
	// Name is the name of the DaemonSet, and of the ConfigMap that has the settings under SettingsKey.
	Name        = "drover"
	SettingsKey = "settings.yaml"
	// NameLabel is on every object of the chart, with the value Name.
	NameLabel = "app.kubernetes.io/name"
	// ComponentLabel has the value "node" on the DaemonSet's pods, and TaskComponent on those that kubectl drover starts.
	ComponentLabel = "app.kubernetes.io/component"
	TaskComponent  = "task"
)

// What drover writes on a Node.
const (
	// RuntimeLabel is "true" once the node can run pods of the RuntimeClass.
	RuntimeLabel = "drover.dev/runtime"
	// MeshNodeAnnotation is the node's name in the mesh, once it has been admitted.
	MeshNodeAnnotation = "drover.dev/mesh-node"
)

// The files of a node.
const (
	// Dir holds the node's identity and settings.
	Dir = "/var/lib/drover/node"
	// AgentConfig is the agent's configuration. It is written again at each start.
	AgentConfig = Dir + "/agent.yaml"
)

// Settings are the chart's values that a node needs. values.yaml describes them.
type Settings struct {
	Cluster    Cluster    `json:"cluster"`
	Mesh       Mesh       `json:"mesh"`
	Containerd Containerd `json:"containerd"`
	CNI        CNI        `json:"cni"`
	Metrics    Metrics    `json:"metrics"`
	// Agent has more fields of the agent's configuration.
	Agent map[string]json.RawMessage `json:"agent"`
}

// Cluster describes the cluster.
type Cluster struct {
	Name        string         `json:"name"`
	PodCIDRs    []netip.Prefix `json:"podCIDRs"`
	MovableCIDR netip.Prefix   `json:"movableCIDR"`
	APIServer   string         `json:"apiServer"`
	WebhookPort uint16         `json:"webhookPort"`
}

// CheckMovableCIDR finds the mistakes in that setting that need no API server.
func (c Cluster) CheckMovableCIDR() error {
	switch movable := c.MovableCIDR; {
	case !movable.IsValid():
	case !movable.Addr().Is4() || !movable.Addr().IsGlobalUnicast() || movable != movable.Masked():
		return fmt.Errorf("cluster.movableCIDR %s is no IPv4 network that pods can use; choose one such as 10.246.0.0/16", movable)
	case len(c.PodCIDRs) > 1:
		return errors.New("cluster.movableCIDR needs a single pod network; set cluster.podCIDRs to one that contains them all")
	case len(c.PodCIDRs) == 1 && (movable.Bits() != c.PodCIDRs[0].Bits() || movable.Overlaps(c.PodCIDRs[0])):
		return fmt.Errorf("cluster.movableCIDR is %s; choose an unused network of the size /%d, apart from the cluster's %s", movable, c.PodCIDRs[0].Bits(), c.PodCIDRs[0])
	}
	return nil
}

// Mesh has the node's ports, and describes the mesh if this cluster creates it.
type Mesh struct {
	Create     bool          `json:"create"`
	Name       string        `json:"name"`
	Servers    int           `json:"servers"`
	Overlay    state.Backend `json:"overlay"`
	Trust      string        `json:"trust"`
	PodCIDR    netip.Prefix  `json:"podCIDR"`
	Port       uint16        `json:"port"`
	GossipPort uint16        `json:"gossipPort"`
	NewPorts   Ports         `json:"newPorts"`
}

// Ports are those of a new mesh. 0 stands for that of a plain host.
type Ports struct {
	Gossip  uint16 `json:"gossip"`
	Overlay uint16 `json:"overlay"`
}

// Containerd says where containerd is. Empty fields have the default of the distribution.
type Containerd struct {
	Distribution   string   `json:"distribution"`
	Config         string   `json:"config"`
	Binary         string   `json:"binary"`
	Runc           string   `json:"runc"`
	RestartCommand []string `json:"restartCommand"`
}

// CNI says where the CNI's files are. Empty fields come from containerd's configuration.
type CNI struct {
	ConfDir string `json:"confDir"`
	BinDir  string `json:"binDir"`
	// Allow names plugins that need no test move, whatever drover knows of them.
	Allow []string `json:"allow"`
}

// Metrics says whether the agent serves its metrics on the node's address.
type Metrics struct {
	Enabled bool   `json:"enabled"`
	Port    uint16 `json:"port"`
}

const maxSettings = 64 << 10 // bytes

// ParseSettings reads the content of [SettingsKey]. It ignores unknown fields, because during an upgrade an old pod can see the
// settings of the new chart. Helm checks the values against the chart's schema.
func ParseSettings(data []byte) (Settings, error) {
	var s Settings
	if len(data) > maxSettings {
		return s, fmt.Errorf("the settings in the ConfigMap %s are larger than %d bytes", Name, maxSettings)
	}
	if err := yaml.Unmarshal(data, &s); err != nil {
		return s, fmt.Errorf("reading the settings in the ConfigMap %s: %w", Name, err)
	}
	if s.Cluster.Name == "" {
		return s, errors.New("the cluster has no name; set cluster.name")
	}
	return s, nil
}
