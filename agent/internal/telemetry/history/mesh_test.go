package history

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"net/netip"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/agent/gossip"
	"github.com/drover-mesh/drover/agent/internal/node/events"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/state/quorum"
)

// mesh is the servers ams, fra and nyc and the plain node sin, connected by pipes. It needs a synctest bubble.
type mesh struct {
	t   *testing.T
	dir string

	mu      sync.Mutex
	machine *state.Machine
	commits []quorum.Commit
	leader  string
	states  map[string]gossip.State
	agents  map[string]*agent
}

type agent struct {
	*Service
	committed func(quorum.Commit)
	conns     chan net.Conn
	closed    chan struct{}
	close     sync.Once
	stop      func()
}

func (a *agent) Accept() (net.Conn, error) {
	select {
	case c := <-a.conns:
		return c, nil
	case <-a.closed:
		return nil, net.ErrClosed
	}
}

func (a *agent) Close() error { a.close.Do(func() { close(a.closed) }); return nil }
func (*agent) Addr() net.Addr { return &net.UnixAddr{} }

type peerConn struct {
	net.Conn
	peer string
}

func (c peerConn) Peer() string { return c.peer }

// nodeView is the mesh as one node's quorum shows it.
type nodeView struct {
	m    *mesh
	node string
}

func (v nodeView) View() state.View {
	v.m.mu.Lock()
	defer v.m.mu.Unlock()
	return v.m.machine.View()
}

func (v nodeView) Status() quorum.Status {
	v.m.mu.Lock()
	defer v.m.mu.Unlock()
	return quorum.Status{Role: map[bool]string{true: "leader"}[v.m.leader == v.node], Voters: []string{"ams", "fra", "nyc"}}
}

func newMesh(t *testing.T) *mesh {
	m := &mesh{t: t, dir: t.TempDir(), machine: state.New(), leader: "ams", states: map[string]gossip.State{}, agents: map[string]*agent{}}
	m.commit(state.SetMesh{PodCIDR: netip.MustParsePrefix("10.88.0.0/16")}, state.Reign{Server: "ams", Term: 1})
	for _, name := range []string{"ams", "fra", "nyc", "sin"} {
		m.start(name, false)
		m.commit(state.RegisterNode{Node: state.Node{Name: name, Site: name, Server: name != "sin", Addr: netip.MustParseAddrPort("10.77.1.1:7400")}})
	}
	t.Cleanup(func() {
		for name := range maps.Clone(m.agents) {
			m.kill(name)
		}
	})
	settle()
	return m
}

// settle lets all senders and retries finish, in virtual time.
func settle() {
	time.Sleep(time.Minute)
	synctest.Wait()
}

// start starts an agent. A server replays the log. An old agent has no history.
func (m *mesh) start(name string, old bool) {
	log := slog.New(slog.DiscardHandler)
	a := &agent{conns: make(chan net.Conn), closed: make(chan struct{}), Service: &Service{
		Node: name, Version: "v1", Events: events.Open(filepath.Join(m.dir, name), name, log), Quorum: nodeView{m, name}, Members: m.members, Log: log,
		Peers: api.PeerClient(func(_ context.Context, to string) (net.Conn, error) { return m.dial(name, to) }),
	}}
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	mux := http.NewServeMux()
	if !old {
		mux.Handle(a.Handler())
		running.Go(func() { a.Run(ctx) })
	}
	running.Go(func() { _ = api.Serve(ctx, a, mux, log) })
	a.stop = func() {
		cancel()
		running.Wait()
		a.Peers.CloseIdleConnections()
		require.NoError(m.t, a.Events.Close())
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.agents[name], m.states[name] = a, gossip.Alive
	if name != "sin" && !old {
		a.committed = Commits(a.Events)
		for _, c := range m.commits {
			a.committed(c)
		}
	}
}

func (m *mesh) kill(name string) {
	m.mu.Lock()
	a := m.agents[name]
	delete(m.agents, name)
	if m.states[name] = gossip.Dead; m.leader == name {
		m.leader = ""
	}
	m.mu.Unlock()
	a.stop()
}

func (m *mesh) at(name string) *agent {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.agents[name]
}

func (m *mesh) dial(from, to string) (net.Conn, error) {
	if a := m.at(to); a != nil {
		client, server := net.Pipe()
		select {
		case a.conns <- peerConn{server, from}:
			return client, nil
		case <-a.closed:
		}
	}
	return nil, errors.New("unreachable")
}

func (m *mesh) members() (all []gossip.Member) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for node, s := range m.states {
		all = append(all, gossip.Member{Node: node, State: s})
	}
	return all
}

func (m *mesh) elect(name string) {
	m.commit(state.Reign{Server: name, Term: nodeView{m: m}.View().Reign().Term + 1})
	m.mu.Lock()
	defer m.mu.Unlock()
	m.leader = name
}

func (m *mesh) commit(commands ...state.Command) {
	for _, command := range commands {
		time.Sleep(time.Millisecond)
		m.mu.Lock()
		c := quorum.Commit{Command: command, Before: m.machine.View(), At: time.Now()}
		c.Result = m.machine.Apply(command)
		c.After = m.machine.View()
		m.commits = append(m.commits, c)
		for _, a := range m.agents {
			if a.committed != nil {
				a.committed(c)
			}
		}
		m.mu.Unlock()
		require.True(m.t, c.Result.OK, "%T: %s", command, c.Result.Reason)
	}
}

// list asks a node for events, and returns their reasons.
func (m *mesh) list(via string, filter *droverv1.HistoryFilter) (reasons []string, resp *droverv1.ListEventsResponse) {
	resp, err := m.at(via).ListEvents(m.t.Context(), &droverv1.ListEventsRequest{Filter: filter})
	require.NoError(m.t, err)
	for _, e := range resp.GetEvents() {
		reasons = append(reasons, e.GetReason())
	}
	return reasons, resp
}

func missing(c *droverv1.HistoryCoverage) map[string]string {
	all := map[string]string{}
	for _, m := range c.GetMissing() {
		all[m.GetNode()] = m.GetReason()
	}
	return all
}
