package member

import (
	"context"
	"encoding/json"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/configs"
	"github.com/drover-mesh/drover/internal/kube/install"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/transport"
)

// apiServer answers the requests of a Member.
type apiServer struct {
	*httptest.Server
	mu       sync.Mutex
	secret   corev1.Secret
	nodes    string // the items of the list
	conflict bool   // the next update of the Secret loses a race
}

func (s *apiServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	w.Header().Set("Content-Type", "application/json")
	switch name := filepath.Base(r.URL.Path); {
	case name == install.JoinSecret && r.Method == http.MethodPut && s.conflict:
		s.conflict = false
		w.WriteHeader(http.StatusConflict)
	case name == install.JoinSecret:
		if r.Method == http.MethodPut {
			s.secret = corev1.Secret{}
			json.NewDecoder(r.Body).Decode(&s.secret)
		}
		s.secret.Name = name
		json.NewEncoder(w).Encode(s.secret)
	case name == "kube-system":
		io.WriteString(w, `{"metadata": {"uid": "uid-1"}}`)
	case name == "kubeadm-config":
		io.WriteString(w, `{"data": {"ClusterConfiguration": "networking: {podSubnet: 'fd00::/48,10.244.0.0/16'}"}}`)
	case name == "kubernetes":
		io.WriteString(w, `{"ports": [{"port": 6443}], "endpoints": [{"addresses": ["192.0.2.9"]}]}`)
	case name == "servicecidrs":
		io.WriteString(w, `{"items": [{"spec": {"cidrs": ["10.96.0.0/12"]}}]}`)
	case name == "nodes":
		io.WriteString(w, `{"items": [`+s.nodes+`]}`)
	case name == "a" || name == "b":
		io.WriteString(w, `{"status": {"addresses": [{"type": "InternalIP", "address": "192.0.2.1"}]}}`)
	default:
		http.NotFound(w, r)
	}
}

func newAPIServer(t *testing.T) *apiServer {
	s := &apiServer{}
	s.Server = httptest.NewServer(s)
	t.Cleanup(s.Close)
	return s
}

func (s *apiServer) member(t *testing.T, node string) *Member {
	client, err := kubernetes.NewForConfig(&rest.Config{Host: s.URL, QPS: -1, ContentConfig: rest.ContentConfig{ContentType: "application/json"}})
	require.NoError(t, err)
	settings, err := install.ParseSettings([]byte(`
cluster: {name: east}
mesh: {create: true, name: prod, servers: 3, overlay: vxlan, podCIDR: 10.88.0.0/16, port: 7400, gossipPort: 7950}
agent: {log: {level: debug}}`))
	require.NoError(t, err)
	log, dir := slog.New(slog.DiscardHandler), t.TempDir()
	reporter := NewReporter(client, "system", "pod", node, filepath.Join(dir, "status"), log)
	return &Member{Client: client, Settings: settings, Node: node, Namespace: "system", Dir: dir, Reporter: reporter, Log: log}
}

func TestOnlyOneNodeCreatesTheMesh(t *testing.T) {
	server := newAPIServer(t)
	config, described, err := server.member(t, "a").Start(t.Context())
	require.NoError(t, err)
	require.Equal(t, []string{"east-a"}, config.Servers)
	require.Equal(t, "192.0.2.1:7950", config.Gossip.String())
	require.Equal(t, "debug", config.Log.Level)
	require.Equal(t, []netip.Prefix{netip.MustParsePrefix("10.244.0.0/16")}, described.ClusterCIDRs)

	second := server.member(t, "b")
	_, err = second.tryEnroll(t.Context())
	require.EqualError(t, err, "waiting for node a to create the mesh")

	server.secret, server.nodes = corev1.Secret{}, `{"metadata": {"name": "a", "annotations": {"drover.dev/mesh-node": "east-a"}}}`
	_, err = second.tryEnroll(t.Context())
	require.ErrorContains(t, err, "node a is in a mesh already")

	server.nodes, server.conflict = "", true
	_, err = second.tryEnroll(t.Context())
	require.ErrorContains(t, err, "claiming the right")
	require.NoDirExists(t, second.identity())
}

func TestRestartNeedsNoAPIServer(t *testing.T) {
	server := newAPIServer(t)
	m := server.member(t, "a")
	config, described, err := m.Start(t.Context())
	require.NoError(t, err)
	server.Close()
	again, describedAgain, err := m.Start(t.Context())
	require.NoError(t, err)
	require.Equal(t, config, again)
	require.Equal(t, described, describedAgain)
	saved, err := configs.Load(filepath.Join(m.Dir, "agent.yaml"))
	require.NoError(t, err)
	require.Equal(t, config, saved)

	m.Settings.Cluster.Name = "west"
	_, _, err = m.Start(t.Context())
	require.ErrorContains(t, err, "restore cluster.name")

	m.Settings.Cluster = install.Cluster{Name: "east", MovableCIDR: netip.MustParsePrefix("10.246.0.0/16")}
	_, _, err = m.Start(t.Context())
	require.ErrorContains(t, err, "asking the API server")
}

func TestAMeshKeepsItsPorts(t *testing.T) {
	for created, want := range map[install.Ports][2]uint16{{}: {7946, 4789}, {Gossip: 7401, Overlay: 7402}: {7401, 7402}} {
		m := newAPIServer(t).member(t, "a")
		m.Settings.Mesh.GossipPort = releasedGossipPort
		for _, m.Settings.Mesh.NewPorts = range []install.Ports{created, {Gossip: 9001, Overlay: 9002}} {
			c, _, err := m.Start(t.Context())
			require.NoError(t, err)
			require.Equal(t, want, [2]uint16{c.Gossip.Port(), c.Overlay.Port})
		}
	}
}

func TestANewMeshAvoidsCalicosPortInsideWireGuard(t *testing.T) {
	for created, want := range map[install.Ports]uint16{{}: 0, {Gossip: 7401, Overlay: 7402}: 7404} {
		m := newAPIServer(t).member(t, "a")
		m.Settings.Mesh.Overlay = state.WireGuard
		for _, m.Settings.Mesh.NewPorts = range []install.Ports{created, {Gossip: 9001, Overlay: 9002}} {
			c, _, err := m.Start(t.Context())
			require.NoError(t, err)
			require.Equal(t, want, c.Overlay.InnerPort)
		}
	}
}

func TestBadSettingsCreateNoMesh(t *testing.T) {
	for want, spoil := range map[string]func(*install.Settings){
		"overlaps the mesh's own pod network": func(s *install.Settings) { s.Mesh.PodCIDR = netip.MustParsePrefix("10.0.0.0/8") },
		"network of the size /16":             func(s *install.Settings) { s.Cluster.MovableCIDR = netip.MustParsePrefix("10.246.0.0/20") },
		"apart from the cluster's":            func(s *install.Settings) { s.Cluster.MovableCIDR = netip.MustParsePrefix("10.244.0.0/16") },
		"which Services use":                  func(s *install.Settings) { s.Cluster.MovableCIDR = netip.MustParsePrefix("10.100.0.0/16") },
		"network that pods can use":           func(s *install.Settings) { s.Cluster.MovableCIDR = netip.MustParsePrefix("127.0.0.0/16") },
		"the Node has no podCIDR":             func(s *install.Settings) { s.Cluster.MovableCIDR = netip.MustParsePrefix("10.246.0.0/16") },
		"agent.stateDir can't be set":         func(s *install.Settings) { s.Agent["stateDir"] = []byte(`"/data"`) },
		"bulkRate":                            func(s *install.Settings) { s.Agent["bulkRate"] = []byte(`"fast"`) },
		"run kubectl drover join":             func(s *install.Settings) { s.Mesh.Create = false },
	} {
		server := newAPIServer(t)
		m := server.member(t, "a")
		spoil(&m.Settings)
		_, err := m.tryEnroll(t.Context())
		require.ErrorContains(t, err, want)
		require.NoDirExists(t, m.identity())
		require.Empty(t, server.secret.Data)
	}
}

func TestMetricsAreServedOnlyOnRequest(t *testing.T) {
	m := newAPIServer(t).member(t, "a")
	r, err := m.tryEnroll(t.Context())
	require.NoError(t, err)
	m.Settings.Metrics.Port = 9100
	c, _, err := m.config(r)
	require.NoError(t, err)
	require.Zero(t, c.Metrics.Listen)

	m.Settings.Metrics.Enabled = true
	c, _, err = m.config(r)
	require.NoError(t, err)
	require.Equal(t, netip.AddrPortFrom(r.Addr, 9100), c.Metrics.Listen)
}

// testAgent keeps tokens and nodes in memory.
type testAgent struct {
	tokens []api.Token
	nodes  []api.Node
}

func (a *testAgent) CreateToken(_ context.Context, o api.TokenOptions) (api.NewToken, error) {
	secret := transport.NewToken(transport.Fingerprint{})
	t := api.Token{ID: secret.ID(), Server: o.Server, Uses: o.Uses, UsesLeft: o.Uses, Expires: time.Now().Add(o.Lifetime), State: api.TokenUsable}
	a.tokens = append(a.tokens, t)
	return api.NewToken{Token: t, Secret: secret.String()}, nil
}

func (a *testAgent) ListTokens(context.Context) ([]api.Token, error) { return a.tokens, nil }
func (a *testAgent) ListNodes(context.Context) ([]api.Node, error)   { return a.nodes, nil }

func (a *testAgent) RevokeToken(_ context.Context, id string) (api.Token, error) {
	for i := range a.tokens {
		if a.tokens[i].ID == id {
			a.tokens[i].State = api.TokenRevoked
		}
	}
	return api.Token{}, nil
}

func (a *testAgent) RemoveNode(_ context.Context, name string, _ api.RemoveNodeOptions) (api.Removal, error) {
	for i := range a.nodes {
		if a.nodes[i].Name == name {
			a.nodes[i].Role = "removed"
		}
	}
	return api.Removal{}, nil
}

func (a *testAgent) usable() (tokens []*api.Token) {
	for i, t := range a.tokens {
		if t.State == api.TokenUsable {
			tokens = append(tokens, &a.tokens[i])
		}
	}
	return tokens
}

// meshOf returns a mesh with those nodes of the cluster east. The first is its server.
func meshOf(t *testing.T, nodes ...string) *state.Machine {
	mesh := state.New()
	apply := func(c state.Command) {
		r := mesh.Apply(c)
		require.True(t, r.OK, r.Reason)
	}
	apply(state.SetMesh{PodCIDR: netip.MustParsePrefix("10.88.0.0/16")})
	for i, name := range nodes {
		node := state.Node{Name: name, Site: "east", Server: i == 0, Enrols: i == 0, Addr: netip.MustParseAddrPort("192.0.2.1:7400")}
		node.Version = state.VersionWithLevel("test", state.MaxFeatureLevel)
		apply(state.RegisterNode{Node: node})
		apply(state.RaiseFeatureLevel{Level: state.MaxFeatureLevel})
		cidrs := []netip.Prefix{netip.MustParsePrefix("10.244.0.0/16")}
		apply(state.JoinCluster{Node: name, Kubernetes: state.KubernetesNode{Cluster: "east", ClusterUID: "uid-1", Name: name, ClusterCIDRs: cidrs}})
	}
	return mesh
}

func TestTokenIsRenewedBeforeItExpires(t *testing.T) {
	server, agent, mesh := newAPIServer(t), &testAgent{}, meshOf(t, "a")
	m := server.member(t, "a")
	server.conflict = true
	require.Error(t, m.renew(t.Context(), agent, mesh.View))
	require.Empty(t, agent.usable(), "the tokens of the node that lost the race")

	for range 2 {
		require.NoError(t, m.renew(t.Context(), agent, mesh.View))
		require.Len(t, agent.usable(), 2)
	}
	require.Equal(t, 2, agent.usable()[1].Uses, "the servers that are missing")
	first := install.ReadInvitation(&server.secret)
	require.Equal(t, "192.0.2.1:7400", first.Addresses[0].String())

	agent.usable()[0].Expires = time.Now().Add(14 * 24 * time.Hour)
	require.NoError(t, m.renew(t.Context(), agent, mesh.View))
	second := install.ReadInvitation(&server.secret)
	_, oldUsable := findUsable(agent.tokens, first.Token)
	_, newUsable := findUsable(agent.tokens, second.Token)
	require.Equal(t, []bool{false, true}, []bool{oldUsable, newUsable})
	require.Equal(t, first.ServerToken, second.ServerToken)
}

func TestDeletedNodesLeaveTheMesh(t *testing.T) {
	m, view := newAPIServer(t).member(t, "a"), meshOf(t, "a", "deleted", "deleted-but-alive").View()
	agent := &testAgent{nodes: []api.Node{
		{Name: "deleted", State: api.NodeDead}, {Name: "deleted-but-alive", State: api.NodeAlive}, {Name: "plain-host", State: api.NodeDead},
	}}
	roles := func() []string { return []string{agent.nodes[0].Role, agent.nodes[1].Role, agent.nodes[2].Role} }
	gone, err := m.removeGone(t.Context(), agent, view, nil)
	require.NoError(t, err)
	require.Equal(t, []string{"", "", ""}, roles())
	_, err = m.removeGone(t.Context(), agent, view, gone)
	require.NoError(t, err)
	require.Equal(t, []string{"removed", "", ""}, roles())
}

// testMesh applies commands at once.
type testMesh struct{ *state.Machine }

func (m testMesh) Join(_ context.Context, k state.KubernetesNode) error {
	m.Apply(state.JoinCluster{Node: k.Name, Kubernetes: k})
	return nil
}

func TestMeshLearnsOfNewAPIServers(t *testing.T) {
	mesh := testMesh{meshOf(t, "east-a")}
	require.NoError(t, newAPIServer(t).member(t, "a").followAPIServers(t.Context(), mesh))
	node, _ := mesh.View().Node("east-a")
	require.Equal(t, []netip.AddrPort{netip.MustParseAddrPort("192.0.2.9:6443")}, node.Kubernetes.APIEndpoints)
}

func TestMeshNamesDiffer(t *testing.T) {
	require.Equal(t, "east-node-1", meshName("east", "node-1"))
	long := strings.Repeat("n", 100)
	seen := map[string]bool{}
	for _, p := range [][2]string{{"a", "b-c"}, {"a-b", "c"}, {"a", "b.c"}, {"a", long + "1"}, {"a", long + "2"}} {
		name := meshName(p[0], p[1])
		require.NoError(t, transport.CheckNode(name))
		require.False(t, seen[name], name)
		seen[name] = true
	}
}

func FuzzKubeadmPodCIDRs(f *testing.F) {
	f.Add("networking: {podSubnet: 'fd00::/48, 10.244.0.1/16'}")
	f.Fuzz(func(t *testing.T, config string) {
		for _, p := range kubeadmPodCIDRs(config) {
			require.True(t, p.Addr().Is4() && p == p.Masked())
		}
	})
}
