package authz

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/migrate/decide"
	"github.com/drover-mesh/drover/agent/pod"
	"github.com/drover-mesh/drover/state"
)

// proposals is a strict mesh of the server hub and the plain nodes ams, fra and nyc. ams has the pod web.
type proposals struct {
	*agenttest.Instant
	t       testing.TB
	permits Permits
}

func newProposals(t testing.TB) proposals {
	mesh := &agenttest.Instant{Machine: state.New()}
	m := proposals{Instant: mesh, t: t, permits: Permits{Proposer: &cluster.Proposer{State: mesh, Log: slog.New(slog.DiscardHandler)}}}
	m.allowed("hub", state.SetMesh{PodCIDR: netip.MustParsePrefix("10.88.0.0/16"), ID: "mesh"})
	for i, name := range []string{"hub", "ams", "fra", "nyc"} {
		m.allowed(name, state.RegisterNode{Node: state.Node{
			Name: name, Site: name + "-site", Server: name == "hub", Addr: netip.MustParseAddrPort(fmt.Sprintf("10.77.%d.1:7400", i)),
			Version: state.VersionWithLevel("v1", state.LevelTrust), Capacity: state.Resources{CPU: 1000, Memory: 1 << 30}, CRIU: "4.2.1",
			Tunnels: []state.Tunnel{{Generation: 1, Port: 7402, Key: name + strings.Repeat("A", 40) + "="}},
		}})
	}
	m.allowed("hub", state.RaiseFeatureLevel{Level: state.LevelTrust}, state.SetTrust{Strict: true})
	m.allowed("ams", m.permitted("ams", "web"))
	return m
}

// propose does what the leader does with a forwarded command.
func (m proposals) propose(node string, c state.Command) (state.Result, error) {
	data, err := state.Encode("id", c)
	require.NoError(m.t, err)
	_, c, err = state.Decode(data)
	require.NoError(m.t, err)
	if err := Command(m.View(), node, c); err != nil {
		return state.Result{}, err
	}
	return m.Propose(m.t.Context(), c)
}

func (m proposals) allowed(node string, commands ...state.Command) {
	m.t.Helper()
	for _, c := range commands {
		r, err := m.propose(node, c)
		require.NoError(m.t, err)
		require.True(m.t, r.OK, r.Reason)
	}
}

func (m proposals) denied(node string, commands ...state.Command) {
	m.t.Helper()
	for _, c := range commands {
		_, err := m.propose(node, c)
		require.Error(m.t, err, "%s by %s: %+v", c.Kind(), node, c)
		require.Equal(m.t, api.PermissionDenied, api.AsError(err).Code)
	}
}

// only commits commands that no other plain node may propose, each of them twice.
func (m proposals) only(node string, commands ...state.Command) {
	m.t.Helper()
	for _, c := range commands {
		for _, other := range []string{"ams", "fra", "nyc", "unknown"} {
			if other != node {
				m.denied(other, c)
			}
		}
		m.allowed(node, c, c)
	}
}

// permitted lets a node create a pod, and returns the command for that.
func (m proposals) permitted(node, name string) state.CreatePod {
	raw := fmt.Appendf(nil, `
apiVersion: v1
kind: Pod
metadata: {name: %s, annotations: {drover.dev/failover: restart}}
spec:
  volumes: [{name: scratch, emptyDir: {}}]
  containers: [{name: main, image: web, args: ["<a & b>"], resources: {requests: {cpu: 100m}}}]`, name)
	parsed, err := pod.ParseManifest(raw)
	require.NoError(m.t, err)
	require.NoError(m.t, m.permits.Create(m.t.Context(), node, parsed, state.ObjectVersion{}))
	manifest, err := json.Marshal(parsed)
	require.NoError(m.t, err)
	return state.CreatePod{
		Name: name, UID: name, Node: node, Manifest: manifest, Needs: parsed.Needs(), Failover: parsed.Failover(),
		Containers: []state.Container{{Name: "main", Image: "web", Layers: []state.Digest{state.Digest("sha256:" + strings.Repeat("a", 64))}}},
	}
}

func (m proposals) web() state.Pod {
	p, _ := m.View().Pod("web")
	return p
}

func (m proposals) permitMove(to string) {
	require.NoError(m.t, m.permits.Move(m.t.Context(), m.web(), to))
}

func (m proposals) reserve(id, target string) state.Reserve {
	return state.Reserve{Migration: id, Pod: "web", Source: m.web().Node, Target: target, Epoch: m.web().Epoch}
}

func TestEveryCommandHasARule(t *testing.T) {
	files, err := filepath.Glob("../../../../state/*.go")
	require.NoError(t, err)
	declaration := regexp.MustCompile(`\sKind += "(\w+)"`)
	var kinds []state.Kind
	for _, file := range files {
		source, err := os.ReadFile(file)
		require.NoError(t, err)
		for _, match := range declaration.FindAllSubmatch(source, -1) {
			kinds = append(kinds, state.Kind(match[1]))
		}
	}
	require.ElementsMatch(t, kinds, slices.Collect(maps.Keys(commandRules())))
}

type unlistedCommand struct{ state.SetTrust }

func (unlistedCommand) Kind() state.Kind { return "Unlisted" }

func TestOnlyServersProposeAdministration(t *testing.T) {
	m := newProposals(t)
	label := state.LabelNode{Name: "ams", Set: map[string]string{"pci": "yes"}}
	m.denied("ams", label, state.SetTrust{}, state.GrantPermit{}, state.CordonNode{Name: "ams"}, state.TaintNode{Name: "ams"},
		state.CreateToken{}, state.ForgetNode{Name: "fra"}, state.ChangeObjects{}, state.UpdatePod{Name: "web", UID: "web"},
		state.Replicate{UID: "web"}, state.Failover{UID: "web"})
	require.ErrorContains(t, Command(m.View(), "ams", unlistedCommand{}), "only servers")

	m.allowed("hub", state.SetTrust{})
	m.allowed("ams", label)
	before := m.View().Index()
	m.permitMove("fra")
	require.Equal(t, before, m.View().Index(), "an open mesh needs no permit")
}

func TestAPlainNodeRegistersAsItJoined(t *testing.T) {
	m := newProposals(t)
	hub, _ := m.View().Node("hub")
	register := func(change func(*state.Node)) state.Command {
		n, _ := m.View().Node("ams")
		n.Tunnels = slices.Clone(n.Tunnels)
		change(&n)
		return state.RegisterNode{Node: n}
	}
	m.denied("ams",
		register(func(n *state.Node) { n.Server = true }),
		register(func(n *state.Node) { n.Enrols = true }),
		register(func(n *state.Node) { n.Site = hub.Site }),
		register(func(n *state.Node) { n.Arch = "arm64" }),
		register(func(n *state.Node) { n.Configured = map[string]string{"pci": "yes"} }),
		register(func(n *state.Node) { n.Addr = netip.MustParseAddrPort("[::ffff:10.77.0.1]:9") }),
		register(func(n *state.Node) { n.Gossip = hub.Addr }),
		register(func(n *state.Node) { n.Addr = netip.AddrPortFrom(m.web().Addr, 7400) }),
		register(func(n *state.Node) { n.Tunnels[0].Key = hub.Tunnels[0].Key + "\n" }),
		register(func(n *state.Node) { n.Tunnels[0].Generation = 1 << 63 }),
		state.SetMesh{PodCIDR: m.View().PodCIDR(), PodCIDR6: netip.MustParsePrefix("fd00::/64")})
	m.allowed("ams", state.SetMesh{PodCIDR: m.View().PodCIDR(), ID: "ignored"})
	m.only("ams", register(func(n *state.Node) { n.Addr, n.Kernel = netip.MustParseAddrPort("10.77.9.1:7400"), "6.12" }))

	recorded := func(cpu int64) int64 {
		m.allowed("ams", register(func(n *state.Node) { n.Capacity.CPU = cpu }))
		n, _ := m.View().Node("ams")
		return n.Capacity.CPU
	}
	require.Equal(t, []int64{1000, 1000, 500}, []int64{recorded(8000), recorded(0), recorded(500)})
	m.allowed("hub", state.CordonNode{Name: "ams", Cordoned: true})
	require.EqualValues(t, 8000, recorded(8000))
}

func TestAPlainNodeCreatesOnlyThePermittedPod(t *testing.T) {
	m := newProposals(t)
	create := m.permitted("fra", "db")
	for _, change := range []func(*state.CreatePod){
		func(c *state.CreatePod) { c.Name = "other" },
		func(c *state.CreatePod) { c.Node = "hub" },
		func(c *state.CreatePod) {
			c.Manifest = []byte(strings.ReplaceAll(string(c.Manifest), "args", "command"))
		},
		func(c *state.CreatePod) { c.Needs.Volumes = []string{"ledger"} },
		func(c *state.CreatePod) { c.Needs.HostPorts = make([]state.HostPort, 1) },
		func(c *state.CreatePod) { c.Needs.CPU = 0 },
		func(c *state.CreatePod) { c.Addr = netip.MustParseAddr("10.88.0.9") },
		func(c *state.CreatePod) { c.Standby = &state.Standby{To: "hub", Every: time.Minute} },
		func(c *state.CreatePod) { c.Checkpoint = "noon" },
		func(c *state.CreatePod) { c.Object.UID = "o1" },
	} {
		changed := create
		change(&changed)
		m.denied("fra", changed)
	}
	m.denied("nyc", create)
	m.allowed("fra", create, state.DeletePod{Name: "db", UID: "db"})
	m.denied("fra", create)
}

func TestOnlyTheOwnerChangesAPod(t *testing.T) {
	m := newProposals(t)
	m.denied("fra", state.MarkDeleting{Name: "web"})
	m.only("ams", state.ReportReadiness{Node: "ams"}, state.StartOver{UID: "web", Node: "ams", Epoch: 1},
		state.StopPod{Name: "web", UID: "web", Stopped: true}, state.MarkDeleting{Name: "web", UID: "web"},
		state.DeletePod{Name: "web", UID: "web"}, state.DeleteVolume{Name: "data", Node: "ams"})
}

func TestEachNodeProposesItsOwnPartOfAMove(t *testing.T) {
	for _, end := range []state.Command{state.Complete{Migration: "m1", Node: "fra"}, state.Return{Migration: "m1", Node: "fra"}} {
		m := newProposals(t)
		m.denied("ams", m.reserve("m1", "fra"))
		m.permitMove("fra")
		m.denied("ams", m.reserve("m1", "hub"))
		m.only("ams", m.reserve("m1", "fra"), state.RecordWarnings{Migration: "m1", Warnings: "slow"})
		m.denied("nyc", state.Abort{Migration: "m1"}, state.Abort{Migration: "m2", UID: "web", Epoch: 2})
		m.only("fra", state.Activate{Migration: "m1", Node: "fra", Epoch: 2}, end)
		m.denied("ams", m.reserve("m2", "fra"))

		r, err := m.propose("ams", state.Abort{Migration: "forgotten", UID: "web", Epoch: 2})
		require.NoError(t, err)
		require.NotNil(t, r.Pod, "a restarted source must learn where its pod is")
	}
}

func TestAPermitLeavesOnlyTheSchedulersChoices(t *testing.T) {
	m := newProposals(t)
	m.allowed("hub", state.TaintNode{Name: "hub", Set: []state.Taint{{Key: "server", Effect: state.NoSchedule}}})
	m.permitMove("fra-site")
	m.denied("ams", m.reserve("m1", "nyc"))
	m.permitMove("")
	m.denied("ams", m.reserve("m1", "hub"))
	m.allowed("ams", m.reserve("m1", "fra"))
}

func TestAPermitCoversRetriesUntilItExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newProposals(t)
		m.permitMove("fra")
		m.permitMove("mistyped")
		for _, id := range []string{"m1", "m2"} {
			m.allowed("ams", m.reserve(id, "fra"), state.Abort{Migration: id, Reason: decide.Stopped("ams")})
		}
		m.denied("ams", m.reserve("m3", "hub"))
		<-time.After(permitLifetime)
		m.denied("ams", m.reserve("m3", "fra"))
	})
}

func TestACordonReleasesAnAddress(t *testing.T) {
	m := newProposals(t)
	ams, _ := m.View().Node("ams")
	fra, _ := m.View().Node("fra")
	ams.Addr, fra.Addr = fra.Addr, ams.Addr
	m.denied("ams", state.RegisterNode{Node: ams})
	m.allowed("hub", state.CordonNode{Name: "fra", Cordoned: true})
	m.allowed("ams", state.RegisterNode{Node: ams})
	m.allowed("fra", state.RegisterNode{Node: fra})
}

func TestTakingAStoppedPodNeedsAPermit(t *testing.T) {
	m := newProposals(t)
	m.allowed("ams", state.StopPod{Name: "web", UID: "web", Stopped: true})
	restore := state.RestorePod{UID: "web", Epoch: 1, From: "ams", To: "fra", Checkpoint: "noon"}
	for _, checkpoint := range []string{"dawn", "noon"} {
		m.denied("fra", restore)
		require.NoError(t, m.permits.Restore(t.Context(), "fra", m.web(), checkpoint))
	}
	m.only("fra", restore)
}

func TestAStandbyIsKeptWhereItWasAskedFor(t *testing.T) {
	m := newProposals(t)
	keep := func(node string) state.Command {
		return state.KeepStandby{UID: "web", Epoch: 1, Owner: "ams", Node: node, Checkpoint: "s1"}
	}
	for to, node := range map[string]string{"fra": "fra", "fra-site": "fra", "": "nyc", "ams": "nyc", "ams-site": "nyc", "hub": "hub"} {
		m.allowed("hub", state.Replicate{UID: "web", Standby: &state.Standby{To: to, Every: time.Minute}})
		if node != "hub" {
			m.denied("ams", keep("hub"))
		}
		m.only("ams", keep(node))
		m.only(node, state.DropStandby{UID: "web", Node: node, Checkpoint: "s1"})
	}
}

func TestAServerKeepsAStandbyThatFitsNoPlainNode(t *testing.T) {
	m := newProposals(t)
	m.allowed("hub", state.Replicate{UID: "web", Standby: &state.Standby{Every: time.Minute}})
	keep := state.KeepStandby{UID: "web", Epoch: 1, Owner: "ams", Node: "hub", Checkpoint: "s1"}
	for _, node := range []string{"fra", "nyc"} {
		m.denied("ams", keep)
		m.allowed("hub", state.CordonNode{Name: node, Cordoned: true})
	}
	m.allowed("ams", keep)
}

// BenchmarkCommandsOfAMove checks the three commands of a move to a site, in a mesh of 1,000 pods.
func BenchmarkCommandsOfAMove(b *testing.B) {
	m := newProposals(b)
	for i := range 999 {
		name := fmt.Sprint("pod", i)
		m.allowed("hub", state.CreatePod{Name: name, UID: name, Node: "nyc", Manifest: []byte(`{}`), Containers: m.web().Containers})
	}
	m.permitMove("fra-site")
	v, reserve := m.View(), m.reserve("m1", "fra")
	for b.Loop() {
		require.NoError(b, Command(v, "ams", reserve))
		require.NoError(b, Command(v, "fra", state.Activate{Migration: "m1", Node: "fra", Epoch: 2}))
		require.NoError(b, Command(v, "fra", state.Complete{Migration: "m1", Node: "fra"}))
	}
}
