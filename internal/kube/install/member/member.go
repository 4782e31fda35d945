// Package member makes a Kubernetes node a member of the mesh, reports its status, and keeps the cluster's join token valid.
package member

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"time"

	"k8s.io/client-go/kubernetes"

	"github.com/drover-mesh/drover/configs"
	"github.com/drover-mesh/drover/durable"
	"github.com/drover-mesh/drover/internal/kube/install"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/transport"
)

// Member is one node of a cluster.
type Member struct {
	Client    kubernetes.Interface
	Settings  install.Settings
	Node      string // the name of the Node object
	Namespace string // drover's own
	// APIService is where the cluster's pods find the API server.
	APIService netip.AddrPort
	// Dir holds the node's files. It is [install.Dir] except in tests.
	Dir      string
	Chainer  chainer
	Reporter *Reporter
	Log      *slog.Logger
}

// record is what the node saves about its membership. It is valid only if the identity exists, which is written after it.
type record struct {
	description
	Name    string             `json:"name"` // in the mesh
	Founder bool               `json:"founder,omitempty"`
	Mesh    transport.Settings `json:"mesh"`
	// GossipPort is the port that the mesh used when the node joined or created it. Older releases don't record it.
	GossipPort uint16 `json:"gossipPort,omitempty"`
}

// releasedGossipPort is the default of the chart's mesh.gossipPort, and the port of meshes that older releases have created.
const releasedGossipPort = 7946

// gossipPort returns the mesh's port, unless the chart names another.
func (m *Member) gossipPort(r record) uint16 {
	if chosen := m.Settings.Mesh.GossipPort; chosen != releasedGossipPort {
		return chosen
	}
	return cmp.Or(r.GossipPort, releasedGossipPort)
}

func (m *Member) identity() string   { return filepath.Join(m.Dir, "identity") }
func (m *Member) recordFile() string { return filepath.Join(m.Dir, "member.json") }

func (m *Member) save(r record) error {
	data, err := json.Marshal(r)
	if err != nil {
		return err
	}
	return durable.WriteFile(m.recordFile(), data, 0o600)
}

func (m *Member) load() (r record, admitted bool, err error) {
	if _, err := os.Stat(m.identity()); errors.Is(err, fs.ErrNotExist) {
		return r, false, nil
	}
	data, err := os.ReadFile(m.recordFile())
	if err == nil {
		err = json.Unmarshal(data, &r)
	}
	if err != nil {
		return r, false, fmt.Errorf("reading %s: %w", m.recordFile(), err)
	}
	return r, true, nil
}

// retryDelay is the pause before a failed request is repeated.
const retryDelay = time.Second

// Start returns the agent's configuration and the node's description. A new node first waits until it can create or join the
// mesh. A node that has been admitted needs no API server.
func (m *Member) Start(ctx context.Context) (configs.Config, state.KubernetesNode, error) {
	fail := func(err error) (configs.Config, state.KubernetesNode, error) {
		return configs.Config{}, state.KubernetesNode{}, err
	}
	r, admitted, err := m.load()
	switch {
	case err != nil:
		return fail(err)
	case !admitted:
		if r, err = m.enroll(ctx); err != nil {
			return fail(err)
		}
	default:
		was := r.Kubernetes
		if r.description, err = m.refreshed(ctx, r.description); err != nil {
			return fail(err)
		}
		if was.Cluster != m.Settings.Cluster.Name || was.Name != m.Node || was.ClusterUID != r.Kubernetes.ClusterUID {
			return fail(fmt.Errorf("this host joined the mesh as node %s of cluster %s (UID %s), which can't be changed; "+
				"restore cluster.name, or uninstall drover first", was.Name, was.Cluster, was.ClusterUID))
		}
		if err := m.save(r); err != nil {
			m.Log.Warn("could not save the description of this node", "err", err)
		}
	}
	m.Reporter.Admitted(r.Name)
	config, file, err := m.config(r)
	if err != nil {
		return fail(err)
	}
	if err := durable.Replace(filepath.Join(m.Dir, filepath.Base(install.AgentConfig)), file, 0o600); err != nil {
		m.Log.Warn("could not save the agent's configuration for drover doctor", "err", err)
	}
	return config, r.Kubernetes, nil
}

// fixedFields are the fields of the agent's configuration that the chart's "agent" may not set.
var fixedFields = []string{
	"node", "address", "gossip", "join", "role", "servers", "trust", "podCIDR", "podCIDR6", "overlay", "labels",
	"identity", "stateDir", "runDir", "socket", "endpoints", "nodeCIDR", "joinEndpoints",
}

// config returns the agent's configuration, and its text.
func (m *Member) config(r record) (configs.Config, []byte, error) {
	c := configs.Default()
	c.Node, c.Identity, c.Labels = r.Name, m.identity(), map[string]string{install.ClusterLabel: r.Kubernetes.Cluster}
	c.Address, c.Gossip = netip.AddrPortFrom(r.Addr, m.Settings.Mesh.Port), netip.AddrPortFrom(r.Addr, m.gossipPort(r))
	c.Join, c.PodCIDR, c.PodCIDR6 = r.Mesh.Gossip, r.Mesh.PodCIDR, r.Mesh.PodCIDR6
	c.NodeCIDR, c.JoinEndpoints = r.Mesh.NodeCIDR, r.Mesh.JoinEndpoints
	c.Overlay.Port, c.Overlay.InnerPort = r.Mesh.OverlayPort, r.Mesh.InnerPort
	if r.Mesh.Backend != "" {
		c.Overlay.Backend = r.Mesh.Backend
	}
	if r.Mesh.OverlayVNI != 0 {
		c.Overlay.VNI = r.Mesh.OverlayVNI
	}
	switch {
	case r.Founder:
		c.Servers = []string{r.Name}
		if configs.Trust(m.Settings.Mesh.Trust) == configs.Strict { // it has no effect on a mesh that exists
			c.Trust = configs.Strict
		}
	case r.Mesh.Server:
		c.Role = configs.Server
	default:
		c.Role = configs.Plain
	}
	if m.Settings.Metrics.Enabled {
		c.Metrics.Listen = netip.AddrPortFrom(r.Addr, m.Settings.Metrics.Port)
	}
	if m.Settings.Agent["site"] == nil {
		c.Site = r.Kubernetes.Cluster
	}
	file := append([]byte("# Written from the chart's values at each start.\n"), c.Format()...)
	for _, field := range slices.Sorted(maps.Keys(m.Settings.Agent)) {
		if slices.Contains(fixedFields, field) {
			return c, nil, fmt.Errorf("agent.%s can't be set on a Kubernetes node; remove it from the chart's values", field)
		}
		file = fmt.Appendf(file, "%s: %s\n", field, m.Settings.Agent[field]) // JSON is YAML
	}
	c, err := configs.Parse("the chart's values", file)
	return c, file, err
}
