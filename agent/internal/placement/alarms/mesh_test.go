package alarms

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/moves/group"
	"github.com/drover-mesh/drover/agent/internal/node/events"
	"github.com/drover-mesh/drover/configs"
	"github.com/drover-mesh/drover/state"
)

// mesh has the servers a to f. On b are the pod web, which opts in, and the pod plain. A move takes 2 s.
type mesh struct {
	*agenttest.Instant
	t *testing.T

	mu       sync.Mutex
	reasons  []string // of the events
	targets  []string // of the moves
	refusing string   // the nodes that fail moves
	away     []string
	message  string // of the last event

	inventories map[string]state.Inventory
}

func newMesh(t *testing.T) *mesh {
	m := &mesh{Instant: &agenttest.Instant{Machine: state.New()}, t: t}
	m.Commit(t, state.SetMesh{PodCIDR: netip.MustParsePrefix("10.88.0.0/16")})
	for name := range strings.SplitSeq("abcdef", "") {
		m.register(name)
	}
	m.Commit(t, state.RaiseFeatureLevel{Level: state.LevelPlacement})
	m.create("web", "b", "auto")
	m.create("plain", "b", "never")
	return m
}

func (m *mesh) register(name string) {
	m.Commit(m.t, state.RegisterNode{Node: state.Node{
		Name: name, Site: name, Server: true, Addr: netip.MustParseAddrPort("10.77.1.1:7400"), Version: state.VersionWithLevel("v1", state.LevelPlacement),
	}})
}

func (m *mesh) create(name, node, evacuate string) {
	m.Commit(m.t, state.CreatePod{
		Name: name, UID: name, Node: node, Manifest: fmt.Appendf(nil, `{"metadata":{"annotations":{"drover.dev/evacuate":%q}}}`, evacuate),
		Containers: []state.Container{{Name: "main", Layers: []state.Digest{state.Digest("sha256:" + strings.Repeat("a", 64))}}},
	})
}

func (m *mesh) locked(do func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	do()
}

func (m *mesh) emit(e events.Event) {
	m.locked(func() { m.reasons, m.message = append(m.reasons, e.Reason), e.Message })
}

func (m *mesh) events() (reasons []string) {
	m.locked(func() { reasons = slices.Clone(m.reasons) })
	return reasons
}

func (m *mesh) tried() (nodes string) {
	m.locked(func() { nodes = strings.Join(m.targets, "") })
	return nodes
}

func (m *mesh) responder(node string) *Responder {
	log := slog.New(slog.DiscardHandler)
	return &Responder{
		Node: node, Config: configs.Default().Health, Proposer: &cluster.Proposer{State: m, Log: log}, Move: m.moveAll, Emit: m.emit, Log: log,
		Measured: func() state.Measurements {
			return state.Measurements{RTT: func(_, _ string) (time.Duration, bool) { return 10 * time.Millisecond, true }}
		},
		WithKubelets: func(_ context.Context, v state.View) state.View {
			m.locked(func() { v = v.WithInventories(m.inventories) })
			return v
		},
		Readiness: func() (ready cluster.Readiness) {
			m.locked(func() { ready = agenttest.Away(m.away...) })
			return ready
		},
	}
}

func (m *mesh) moveAll(_ context.Context, members []group.Member) (err error) {
	for _, member := range members {
		err = errors.Join(err, m.move(member.Pod, member.Target))
	}
	return err
}

func (m *mesh) move(p state.Pod, node string) (err error) {
	if p.Epoch == 0 {
		m.Commit(m.t, state.AdoptPod{Name: p.Name, UID: p.UID, Manifest: p.Manifest, Containers: p.Containers, Addr: p.Addr, Node: p.Node, Kubernetes: *p.Kubernetes})
		p = m.pod(p.Name)
	}
	m.locked(func() {
		if m.targets = append(m.targets, node); strings.Contains(m.refusing, node) {
			err = errors.New("no room")
		}
	})
	if id := fmt.Sprint(p.Name, "-", p.Epoch); err == nil {
		m.Commit(m.t, state.Reserve{Migration: id, Pod: p.Name, Source: p.Node, Target: node})
		<-time.After(2 * time.Second)
		m.Commit(m.t, state.Activate{Migration: id, Node: node, Epoch: p.Epoch + 1}, state.Complete{Migration: id, Node: node})
	}
	return err
}

// responding runs a test in virtual time, with a responder on every node.
func responding(t *testing.T, test func(t *testing.T, m *mesh)) {
	synctest.Test(t, func(t *testing.T) {
		m := newMesh(t)
		var running sync.WaitGroup
		t.Cleanup(running.Wait)
		for _, n := range m.View().Nodes() {
			running.Go(func() { m.responder(n.Name).Run(t.Context()) })
		}
		test(t, m)
	})
}

// pass lets virtual time pass.
func pass(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

func (m *mesh) signal(within time.Duration, nodes ...string) {
	for _, node := range nodes {
		_, err := m.responder(node).SignalNode(m.t.Context(), &droverv1.SignalNodeRequest{Node: node, Signal: "ups", Within: durationpb.New(within)})
		require.NoError(m.t, err)
	}
}

func (m *mesh) clear(node string) {
	_, err := m.responder(node).SignalNode(m.t.Context(), &droverv1.SignalNodeRequest{Node: node, Signal: "ups", Clear: true})
	require.NoError(m.t, err)
}

func (m *mesh) response(node string) string {
	return m.responder("a").describe(m.t.Context(), node)[0].GetResponse()
}

func (m *mesh) pod(name string) state.Pod {
	p, _ := m.View().Pod(name)
	return p
}

func (m *mesh) node(name string) state.Node {
	n, _ := m.View().Node(name)
	return n
}
