package quorum

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/internal/progress"
	"github.com/drover-mesh/drover/state"
)

// thinMesh has the default timing. Once narrow is set, each stream carries 1 Mbit/s.
type thinMesh struct {
	*mesh
	leader     string
	narrow     atomic.Bool
	uploads    atomic.Int64
	loseAnswer atomic.Bool
}

const perByte = 8 * time.Microsecond

type thinConn struct {
	net.Conn
	m *thinMesh
}

func (c thinConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b[:min(len(b), 16<<10)])
	if c.m.narrow.Load() && n > 1000 {
		sleep(time.Duration(n) * perByte)
	}
	return n, err
}

type thinListener struct {
	net.Listener
	m *thinMesh
}

func (l thinListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return thinConn{c, l.m}, err
}

func newThinMesh(t *testing.T) *thinMesh {
	m := &thinMesh{mesh: emptyMesh(t, 20*time.Millisecond, wan(), servers...)}
	for _, node := range append([]string{plain}, servers...) {
		cfg := m.config(node)
		dial, listen, forward := cfg.Dial, cfg.Listen, cfg.Forward
		cfg.Listen = func(k Kind) net.Listener { return thinListener{listen(k), m} }
		cfg.Dial = func(ctx context.Context, to string, k Kind) (net.Conn, error) {
			c, err := dial(ctx, to, k)
			return thinConn{c, m}, err
		}
		cfg.Forward = func(ctx context.Context, to string, data []byte) ([]byte, error) {
			if len(data) < largeCommand {
				return forward(ctx, to, data)
			}
			m.uploads.Add(1)
			reply, err := forward(ctx, to, data)
			if m.loseAnswer.Swap(false) {
				err = errors.New("connection lost")
			}
			return reply, err
		}
		m.openAs(node, cfg)
	}
	m.leader = m.mesh.leader(servers...)
	m.bootstrap(m.leader)
	m.propose(m.leader, register(plain, false))
	return m
}

// largest is refused, but fills the log all the same.
func largest() state.Command {
	return state.CreatePod{Name: "big", UID: "u-big", Node: "nowhere", Manifest: []byte(`"` + strings.Repeat("x", state.MaxObject) + `"`)}
}

func TestALargeProposalIsSentOnceAndDelaysNoLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newThinMesh(t)
		m.protect("pay", "u-pay", plain, m.leader)
		m.leased(plain, "u-pay")
		m.narrow.Store(true)
		var frozen atomic.Int64
		syd := m.nodes[plain]
		m.every(100*time.Millisecond, func() {
			if !m.runs(plain, syd, "u-pay") {
				frozen.Add(1)
			}
		})
		for _, lost := range []bool{false, true} {
			m.loseAnswer.Store(lost)
			before, start := syd.View().Index(), time.Now()
			ctx, cancel := progress.WithTimeout(m.ctx(), 2*time.Second)
			_, err := syd.Propose(ctx, largest())
			cancel()
			require.NoError(t, err)
			require.Greater(t, time.Since(start), 2*lease, "else this test shows nothing")
			require.EqualValues(t, 1, m.uploads.Swap(0))
			require.Equal(t, before+1, syd.View().Index())
		}
		require.Zero(t, frozen.Load())
	})
}

func TestLateNodesCatchUpAndSayThatTheyAreBehind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newThinMesh(t)
		late, leader := []string{others(m.leader)[0], plain}, m.nodes[m.leader]
		requireLag := func(want Lag) {
			t.Helper()
			for _, node := range late {
				assert.Equal(t, want, m.nodes[node].Status().Lag, node)
			}
			require.Empty(t, leader.Lag())
		}
		for _, node := range late {
			m.net.isolate(node, m.names(), true)
		}
		sleep(20 * time.Second)
		requireLag(Detached)
		m.fill(m.leader, 4, state.MaxObject)
		m.narrow.Store(true)
		m.net.heal()
		sleep(20 * time.Second)
		requireLag(Behind)
		m.fill(m.leader, 1, state.MaxObject) // more than a short tail holds
		sleep(40 * time.Second)
		requireLag("")
		for _, node := range late {
			require.Equal(t, leader.View().Index(), m.nodes[node].View().Index(), node)
		}
	})
}

func TestASlowSnapshotArrivesWhileCommitsGoOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newThinMesh(t)
		late, leader := others(m.leader)[0], m.nodes[m.leader].raftNode.Load()
		compact := func() {
			for range tailEntries + 1 {
				leader.raft.Barrier(0)
			}
			m.fill(m.leader, 1, 1)
			require.NoError(t, leader.raft.Snapshot().Error())
		}
		m.net.isolate(late, m.names(), true)
		sleep(10 * time.Second)
		for i := range 4 {
			c := create(fmt.Sprint("pod-", i), fmt.Sprint("u-pod-", i))
			c.Manifest = []byte(`{"a":"` + strings.Repeat("x", 900<<10) + `"}`)
			require.True(t, m.propose(m.leader, c).OK)
		}
		compact()
		sleep(leader.timing.patience())
		m.narrow.Store(true)
		m.net.heal()
		require.Eventually(t, func() bool { return leader.appending.within(0) }, time.Minute, time.Second)
		sleep(5 * time.Second)
		compact()
		sleep(35 * time.Second) // enough for one snapshot, and not for two
		require.Equal(t, leader.machine.view().Index(), m.nodes[late].View().Index())
	})
}

func TestALeaderSaysThatItsLogIsStalled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newThinMesh(t)
		leader := m.nodes[m.leader]
		m.narrow.Store(true)
		for range 4 { // they share a call
			data, err := state.Encode(newID(), largest())
			require.NoError(t, err)
			leader.raftNode.Load().raft.Apply(data, 0)
		}
		require.Eventually(t, func() bool { return leader.Lag() == Stalled }, 30*time.Second, time.Second)
		sleep(30 * time.Second)
		require.Empty(t, leader.Lag())
	})
}

func TestALeaseWaitsOnlyForItsNodesFailovers(t *testing.T) {
	at := func(index uint64) position { return position{index, fmt.Sprint(index)} }
	history := tail{base: at(10)}
	for i, c := range []state.Command{largest(), state.Failover{From: "syd"}, state.FailoverUpdate{From: "tok"}, largest()} {
		history.add(entry{at: at(11 + uint64(i)), ousted: oustedBy(c, state.View{})})
	}
	require.EqualValues(t, 10, history.leaseIndex("ams", at(10)))
	require.EqualValues(t, 12, history.leaseIndex("syd", at(10)))
	require.EqualValues(t, 13, history.leaseIndex("tok", at(11)))
	require.EqualValues(t, 14, history.leaseIndex("ams", at(9)), "what it has missed is not known")
	require.EqualValues(t, 14, history.leaseIndex("ams", position{11, "another history"}))
}
