package rotation

import (
	"context"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/mesh/enroll"
	"github.com/drover-mesh/drover/agent/internal/trust/secrets"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/transport"
)

// mesh has the servers ams and fra and the plain node sin, with real transports. The test runs their steps one at a time.
type mesh struct {
	*agenttest.Instant
	t      *testing.T
	dir    string
	nodes  map[string]*Rotator
	down   []string
	cutOff sync.Map // the nodes that reach no leader
}

type seenBy struct {
	*mesh
	node string
}

func (s seenBy) Sync(context.Context) error {
	if _, cut := s.cutOff.Load(s.node); cut {
		return context.DeadlineExceeded
	}
	return nil
}

func newMesh(t *testing.T) *mesh {
	m := &mesh{Instant: &agenttest.Instant{Machine: state.New()}, t: t, dir: t.TempDir(), nodes: map[string]*Rotator{}}
	names := []string{"ams", "fra", "sin"}
	require.NoError(t, transport.InitMesh(m.dir, "test", names))
	m.apply(state.SetMesh{PodCIDR: netip.MustParsePrefix("10.88.0.0/16")})
	for _, name := range names {
		dir, server := filepath.Join(t.TempDir(), name), name != "sin"
		require.NoError(t, os.Rename(filepath.Join(m.dir, name), dir))
		if server {
			require.NoError(t, os.Link(filepath.Join(m.dir, "ca.key"), filepath.Join(dir, "ca.key")))
		}
		m.nodes[name] = m.start(dir)
		m.apply(state.RegisterNode{Node: state.Node{
			Name: name, Site: name, Addr: m.nodes[name].Transport.Addr(), Server: server, Enrols: server, Version: state.VersionWithLevel("v1", state.LevelTrust),
		}})
	}
	m.apply(state.RaiseFeatureLevel{Level: state.LevelTrust})
	m.round(func() {})
	m.putSecret()
	return m
}

func (m *mesh) start(dir string) *Rotator {
	log := slog.New(slog.DiscardHandler)
	id, err := transport.LoadIdentity(dir)
	require.NoError(m.t, err)
	tr, err := transport.Listen(transport.Config{
		Addr: netip.MustParseAddrPort("127.0.0.1:0"), Identity: id, Log: log,
		Resolve: func(node string) (netip.AddrPort, error) { return m.place(node).Addr, nil },
	})
	require.NoError(m.t, err)
	var serving sync.WaitGroup
	enroller, ln := &enroll.Enroller{Node: id.Node, Identity: tr.Identity, State: seenBy{m, id.Node}, Log: log}, tr.Listener(transport.Enrol)
	serving.Go(func() { _ = enroller.Serve(m.t.Context(), ln) })
	m.t.Cleanup(func() { _ = tr.Close(); serving.Wait() })
	return &Rotator{
		Dir: dir, Transport: tr, Proposer: &cluster.Proposer{State: m, Log: log}, Readiness: m.readiness, Log: log,
		SetGossip: func([]byte, ...[]byte) error { return nil }, Reseal: (&secrets.Service{State: m, Transport: tr}).Reseal,
		Contacts: func() []netip.AddrPort { return []netip.AddrPort{m.place("fra").Addr} },
		Servers:  cluster.LoadPersisted[transport.Place](filepath.Join(m.t.TempDir(), "servers"), 1<<20, "", log),
	}
}

// issue starts a node with a new key and a certificate from the first CA.
func (m *mesh) issue(name string) *Rotator {
	require.NoError(m.t, transport.AddNode(m.dir, name))
	return m.start(filepath.Join(m.dir, name))
}

func (m *mesh) readiness() cluster.Readiness { return agenttest.Away(m.down...) }

func (m *mesh) place(node string) transport.Place {
	n, _ := m.View().Node(node)
	return transport.Place{Node: node, Addr: n.Addr}
}

func (m *mesh) id(node string) *transport.Identity { return m.nodes[node].Transport.Identity() }

func (m *mesh) apply(c state.Command) {
	m.t.Helper()
	r, _ := m.Propose(m.t.Context(), c)
	require.True(m.t, r.OK, r.Reason)
}

func (m *mesh) secrets(node string) *secrets.Service {
	return &secrets.Service{State: m, Transport: m.nodes[node].Transport, Readiness: m.readiness}
}

func (m *mesh) putSecret() {
	sealed, err := m.secrets("fra").Seal(m.t.Context(), []byte(`{"metadata":{"name":"login","namespace":"shop"},"data":{".dockerconfigjson":"dHVsaXBz"}}`))
	require.NoError(m.t, err)
	o := state.Object{Kind: state.ObjectSecret, Namespace: "shop", Name: "login", UID: "o1", Manifest: sealed}
	m.apply(state.ChangeObjects{Delete: []state.ObjectRef{{Key: o.Key()}}, Put: []state.Object{o}})
}

func (m *mesh) requireSecret(node string) {
	m.t.Helper()
	values, err := m.secrets(node).PullSecrets(m.t.Context(), []byte(`{"metadata":{"namespace":"shop"},"spec":{"imagePullSecrets":[{"name":"login"}]}}`))
	require.NoError(m.t, err)
	require.Equal(m.t, [][]byte{[]byte("tulips")}, values)
}

// round lets each live node take a step, and calls check after each.
func (m *mesh) round(check func()) {
	for _, n := range m.View().Nodes() {
		if slices.Contains(m.down, n.Name) {
			continue
		}
		if err := m.nodes[n.Name].reconcile(m.t.Context()); err != nil {
			require.ErrorIs(m.t, err, errNoKey)
		}
		check()
	}
}

// settle runs rounds until the state stays the same.
func (m *mesh) settle(check func()) {
	for range 50 {
		changed := m.Watch(m.t.Context())
		<-changed
		if m.round(check); len(changed) == 0 {
			return
		}
	}
	m.t.Fatal("the rotations do not end")
}

func (m *mesh) finish(check func()) {
	m.settle(check)
	running, err := m.nodes["fra"].GetRotations(m.t.Context(), nil)
	require.NoError(m.t, err)
	require.Empty(m.t, running.GetRotations())
}

func TestTheMeshWorksAfterEveryStepOfACARotation(t *testing.T) {
	m := newMesh(t)
	old := m.id("ams")
	m.apply(state.RotateKey{Purpose: state.KeyCA})
	m.finish(func() {
		for from, to := range map[string]string{"ams": "fra", "fra": "sin", "sin": "ams"} {
			answer, err := m.nodes[from].Transport.AskKeys(t.Context(), m.place(to), state.KeyGossip)
			require.NoError(t, err, "a new connection from %s", from)
			require.True(t, slices.ContainsFunc(answer.Keys, func(k transport.SharedKey) bool { return slices.Equal(k.Secret, m.id(from).GossipKey) }))
		}
		m.requireSecret("ams")
		m.requireSecret("fra")
	})
	for name := range m.nodes {
		for _, p := range state.KeyPurposes() {
			for _, k := range m.id(name).Keys(p) {
				require.NotEqual(t, old.Keys(p)[0].ID(), k.ID(), "%s still has the %s key", name, p)
			}
		}
	}
	require.Nil(t, m.id("sin").Authority)
	_, err := m.nodes["sin"].Transport.AskKeys(t.Context(), m.place("ams"), state.KeySecrets)
	require.ErrorContains(t, err, "only servers")
	require.EqualValues(t, 1, m.View().Objects(state.ObjectSecret)[0].Generation, "pods would reload the Secret")
}

func TestTheOldCAKeyEarnsNothing(t *testing.T) {
	m, ctx := newMesh(t), t.Context()
	copied := m.issue("fra")
	open := func(from *Rotator) *transport.Conn {
		ln := m.nodes["ams"].Transport.Listener(transport.Move)
		conn, err := from.Transport.Dial(ctx, "ams", transport.Move)
		require.NoError(t, err)
		t.Cleanup(func() { conn.Reset(0) })
		accepted, err := ln.Accept()
		require.NoError(t, err)
		return accepted.(*transport.Conn)
	}
	forged, genuine, asked := open(copied), open(m.nodes["fra"]), false
	m.apply(state.RotateKey{Purpose: state.KeyCA})
	m.finish(func() {
		if r := m.View().Rotation(state.KeyCA); r.Phase == state.RotationDistribute {
			answer, err := copied.Transport.AskKeys(ctx, m.place("ams"), state.KeyCA)
			require.NoError(t, err)
			require.Empty(t, answer.Keys[1].Secret)
			require.NoError(t, copied.store(answer.Keys))
		} else if r.Phase == state.RotationSwitch {
			renewer := enroll.Renewer{Dir: copied.Dir, Transport: copied.Transport, View: m.View, Log: copied.Log}
			require.ErrorContains(t, renewer.Renew(ctx), "does not know node fra by this key")
			added, _ := m.Propose(ctx, state.RegisterNode{Node: state.Node{Name: "eve", Site: "eve", Version: state.VersionWithLevel("v1", state.LevelTrust)}})
			require.Contains(t, added.Reason, "rotating its CA")
			asked = true
		}
	})
	require.True(t, asked)
	_, err := copied.Transport.AskKeys(ctx, m.place("ams"), state.KeyGossip)
	require.Error(t, err)
	_, err = forged.Write([]byte("x"))
	require.Error(t, err, "its open connection is closed")
	_, err = genuine.Write([]byte("x"))
	require.NoError(t, err, "a move's connection stays")
}

func TestACARotationWaitsForEveryNodeAndOutlivesItsServer(t *testing.T) {
	m := newMesh(t)
	m.apply(state.RotateKey{Purpose: state.KeySecrets})
	m.finish(func() {})
	m.apply(state.RotateKey{Purpose: state.KeyCA})
	require.NoError(t, m.nodes["ams"].reconcile(t.Context()))
	lost := m.View().Rotation(state.KeyCA).New
	m.down = []string{"ams"}
	m.settle(func() {})
	require.Equal(t, []string{"ams"}, m.nodes["fra"].waitingFor(m.View(), state.KeyCA))
	second := m.View().Rotation(state.KeyCA).New
	m.apply(state.ForgetNode{Name: "ams"})
	m.finish(func() { m.requireSecret("fra") })
	require.NotContains(t, []state.Digest{lost, second}, m.id("sin").Keys(state.KeyCA)[0].ID(), "the removed server may have these")
}

func TestOnlyTheRemovedNodeMissesTheNewGossipKey(t *testing.T) {
	m, ctx := newMesh(t), t.Context()
	old := m.id("fra").GossipKey
	m.down = []string{"sin"}
	m.apply(state.ForgetNode{Name: "ams"})
	m.finish(func() {})
	require.NotEqual(t, old, m.id("fra").GossipKey)
	require.Len(t, m.id("fra").Keys(state.KeyGossip), 1)

	require.NoError(t, m.nodes["ams"].catchUp(ctx))
	require.Equal(t, old, m.id("ams").GossipKey)

	// sin was down, and asks the removed server first. nyc has a new identity from the mesh directory.
	offline := m.issue("nyc")
	m.cutOff.Store("ams", true)
	for _, r := range []*Rotator{m.nodes["sin"], offline} {
		require.NoError(t, r.catchUp(ctx))
		require.Equal(t, m.id("fra").GossipKey, r.Transport.Identity().GossipKey)
	}

	m.cutOff.Store("sin", true)
	_, err := offline.Transport.AskKeys(ctx, m.place("sin"), state.KeyGossip)
	require.ErrorContains(t, err, "withheld", "sin may not know of the removal yet")
	require.NoError(t, m.nodes["sin"].reconcile(ctx))
	_, err = offline.Transport.AskKeys(ctx, m.place("sin"), state.KeyGossip)
	require.NoError(t, err)
}

func TestALostKeyForSecretsIsReplacedOnlyIfNoServerHasIt(t *testing.T) {
	m := newMesh(t)
	m.apply(state.RotateKey{Purpose: state.KeySecrets})
	m.finish(func() {})
	fra, before := m.nodes["fra"], m.View().Rotation(state.KeySecrets).New
	require.NoError(t, os.Remove(filepath.Join(fra.Dir, "keyring.json"))) // as in an older backup
	require.NoError(t, fra.Transport.UpdateIdentity(func(*transport.Identity) (*transport.Identity, error) { return transport.LoadIdentity(fra.Dir) }))
	m.down = []string{"ams"}
	m.apply(state.RotateKey{Purpose: state.KeySecrets})
	m.settle(func() {})
	require.Equal(t, before, m.View().Rotation(state.KeySecrets).New)

	m.apply(state.ForgetNode{Name: "ams"})
	m.finish(func() {})
	m.putSecret()
	m.requireSecret("fra")
}

func TestANodeThatCannotStoreTheGossipKeyHoldsUpNothing(t *testing.T) {
	m := newMesh(t)
	ams, sin := m.nodes["ams"], m.nodes["sin"]
	var used []byte
	sin.Dir, sin.SetGossip = filepath.Join(sin.Dir, "absent"), func(key []byte, _ ...[]byte) error { used = key; return nil }
	m.apply(state.ForgetNode{Name: "fra"})
	for range 8 {
		require.NoError(t, ams.reconcile(t.Context()))
		require.ErrorIs(t, sin.reconcile(t.Context()), os.ErrNotExist)
		ams.gossipSince = ams.gossipSince.Add(-gossipTimeout)
	}
	require.False(t, m.View().Rotation(state.KeyGossip).Busy())
	require.Equal(t, m.id("ams").GossipKey, used)
}

func TestAPlainNodeOfAStrictMeshLosesTheCAKey(t *testing.T) {
	m := newMesh(t)
	ams, _ := m.View().Node("ams")
	ams.Server = false
	m.apply(state.RegisterNode{Node: ams})
	m.apply(state.SetTrust{Strict: true})
	m.apply(state.RotateKey{Purpose: state.KeyCA})
	m.finish(func() {})
	require.Nil(t, m.id("ams").Authority)
}
