package quorum

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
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
	deaf       atomic.Bool // large messages get no response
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
	for c.m.deaf.Load() && n > 1000 {
		sleep(time.Second)
	}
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
		m.openAs(node, m.thinConfig(node))
	}
	m.leader = m.mesh.leader(servers...)
	m.bootstrap(m.leader)
	m.propose(m.leader, register(plain, false))
	return m
}

func (m *thinMesh) thinConfig(node string) Config {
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
	return cfg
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
		sleep(leader.timing.largeTimeout())
		m.narrow.Store(true)
		m.net.heal()
		require.Eventually(t, func() bool { return leader.transport.sending.within(0) }, time.Minute, time.Second)
		sleep(5 * time.Second)
		compact()
		sleep(35 * time.Second) // enough for one snapshot, and not for two
		require.Equal(t, leader.machine.view().Index(), m.nodes[late].View().Index())
	})
}

func TestALeaseWaitsOnlyForItsNodesFailovers(t *testing.T) {
	m := newMachine(new(viewCache))
	apply := func(commands ...state.Command) position {
		for _, c := range commands {
			data, err := state.Encode(newID(), c)
			require.NoError(t, err)
			_, err = m.apply(data)
			require.NoError(t, err)
		}
		return positionOf(m.view())
	}
	known := apply(state.SetMesh{PodCIDR: netip.MustParsePrefix("10.88.0.0/16")}, register("ams", true), register("fra", true), create("db", "u-db"))
	apply(slices.Repeat([]state.Command{largest()}, 5)...) // more than the tail holds
	for node, want := range map[string]position{
		"fra": known,
		"syd": apply(state.Failover{From: "syd"}),
		"tok": apply(state.FailoverUpdate{From: "tok"}),
		"sin": apply(state.AbortAndFailover{From: "sin"}),
		"gru": apply(state.ForgetNode{Name: "gru"}),
		"ams": apply(state.Reserve{Migration: "m", Pod: "db", Source: "ams", Target: "fra", Epoch: 1}, state.Activate{Migration: "m", Node: "fra", Epoch: 2}),
	} {
		require.Equal(t, want.Index, m.leaseIndex(node, known), node)
	}
	latest := apply(register("nyc", true)).Index
	require.Equal(t, latest, m.leaseIndex("fra", position{}), "it has no state")
	require.Equal(t, latest, m.leaseIndex("fra", position{known.Index, "another history"}))
}

func TestAProposalFailsWhileNoFollowerCanStoreIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newThinMesh(t)
		m.deaf.Store(true)
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
		defer cancel()
		moving, cancel := progress.WithTimeout(ctx, 15*time.Second)
		defer cancel()
		_, err := m.nodes[m.leader].Propose(moving, largest())
		require.Error(t, err)
		require.NoError(t, ctx.Err(), "Raft's retries are no progress")
		require.Equal(t, Stalled, m.nodes[m.leader].Lag())
		m.deaf.Store(false)
		sleep(time.Minute)
		require.Empty(t, m.nodes[m.leader].Lag())
	})
}
