package quorum

import (
	"errors"
	"io"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/state"
)

// trustOnly lets all other nodes follow, speak in their own names, and register once.
type trustOnly []string

var errDenied = errors.New("denied")

func (g trustOnly) Trusts(node string) bool { return slices.Contains(g, node) }

func (trustOnly) Stream(_ string, k Kind) error {
	if k == Raft {
		return errDenied
	}
	return nil
}

func (trustOnly) Request(node string, _ Operation, subject string) error {
	if subject != "" && subject != node {
		return errDenied
	}
	return nil
}

func (trustOnly) Command(v state.View, node string, c state.Command) state.Result {
	_, known := v.Node(node)
	r, _ := c.(state.RegisterNode)
	return state.Result{OK: r.Node.Name == node && !known, Reason: "denied to " + node}
}

func (trustOnly) Refused(string, state.Command, state.Result) {}

func (m *mesh) openGuarded(node string, trusted ...string) *Quorum {
	cfg := m.config(node)
	cfg.Guard = trustOnly(trusted)
	return m.openAs(node, cfg)
}

// withGuards runs a test on three servers and the plain node "shop".
func withGuards(t *testing.T, test func(t *testing.T, m *mesh, leader string)) {
	synctest.Test(t, func(t *testing.T) {
		m := emptyMesh(t, time.Millisecond, steady(), servers...)
		for _, node := range append(others(), "shop") {
			m.openGuarded(node, servers...)
		}
		m.bootstrap("ams")
		require.NoError(t, m.nodes["shop"].Sync(m.ctx()))
		test(t, m, m.leader(servers...))
	})
}

func TestTheLeaderJudgesACommandByItsOrigin(t *testing.T) {
	withGuards(t, func(t *testing.T, m *mesh, leader string) {
		require.Equal(t, "denied to shop", m.propose("shop", register("other", false)).Reason)
		m.net.set("shop", leader, true)
		require.Equal(t, "denied to shop", m.propose("shop", register("other", false)).Reason, "through a relay")
		require.True(t, m.propose("shop", register("shop", false)).OK)
	})
}

func TestARetryGetsTheFirstResultAfterTheRightHasEnded(t *testing.T) {
	withGuards(t, func(t *testing.T, m *mesh, _ string) {
		data, err := state.Encode(newID(), register("shop", false))
		require.NoError(t, err)
		for range 2 {
			a, err := m.nodes["shop"].ask(m.ctx(), request{Command: data})
			require.NoError(t, err)
			require.True(t, a.Result.OK)
		}
		require.False(t, m.propose("shop", register("shop", false)).OK)
	})
}

func TestAPlainNodeSpeaksOnlyInItsOwnName(t *testing.T) {
	withGuards(t, func(t *testing.T, m *mesh, leader string) {
		for _, r := range []request{
			{Join: &joining{Node: "fra", Blank: true}}, {Leave: "fra"}, {Lead: "fra"}, {Renew: &renewal{Node: "fra"}}, {Barrier: true, From: "fra"},
		} {
			_, err := m.nodes["shop"].forward(m.ctx(), leader, r)
			require.ErrorContains(t, err, "denied", "%+v", r)
		}
		_, err := m.nodes["shop"].handle(m.ctx(), "kiosk", request{Barrier: true, Relay: true})
		require.ErrorContains(t, err, "shop is not known as a server")
	})
}

func TestAPlainNodeCannotAnnounceARecovery(t *testing.T) {
	withGuards(t, func(t *testing.T, m *mesh, leader string) {
		m.nodes["shop"].generation.Store(7)
		require.Len(t, m.nodes["shop"].queryNodes(m.ctx(), []string{leader}), 1)
		require.Len(t, m.nodes[leader].queryNodes(m.ctx(), []string{"shop"}), 1)
		require.Zero(t, m.nodes[leader].generation.Load())
	})
}

func TestOnlyServersSpeakRaft(t *testing.T) {
	withGuards(t, func(t *testing.T, m *mesh, leader string) {
		client := raft.NewNetworkTransport(m.nodes["shop"].listen(Raft), 0, time.Second, io.Discard)
		defer client.Close()
		require.Error(t, client.AppendEntries("", raft.ServerAddress(leader), &raft.AppendEntriesRequest{
			RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax},
		}, new(raft.AppendEntriesResponse)))
	})
}

func TestANodeWithoutStateBelievesOnlyItsServers(t *testing.T) {
	withGuards(t, func(t *testing.T, m *mesh, _ string) {
		q := m.openGuarded("kiosk", "lon")
		ctx, cancel := contextWithTimeout(m, 2*askPeersAfter)
		defer cancel()
		require.ErrorContains(t, q.Sync(ctx), "is not known as a server")
		require.Zero(t, q.View().Index())
	})
}

func TestAKnownServerRefersToNewOnes(t *testing.T) {
	withGuards(t, func(t *testing.T, m *mesh, leader string) {
		known := others(leader)[0]
		q := m.openGuarded("kiosk", known)
		require.NoError(t, q.Sync(m.ctx()))
		require.False(t, q.trusts(leader))
		q.queryNodes(m.ctx(), []string{known})
		require.True(t, q.trusts(leader))
		require.False(t, q.trusts("shop"))
	})
}
