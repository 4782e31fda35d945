package quorum

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/state"
)

// registerNew is how an agent of this build registers. With register, it is one of the first release.
func registerNew(node string) state.RegisterNode {
	c := register(node, slices.Contains(servers, node))
	c.Node.Version = state.VersionWithLevel("v1", state.MaxFeatureLevel)
	return c
}

// loggedKinds returns the kinds of the commands in a server's log, refused ones included.
func loggedKinds(t *testing.T, q *Quorum) (kinds []state.Kind) {
	s := q.raftNode.Load()
	for i := uint64(1); i <= s.raft.LastIndex(); i++ {
		var entry raft.Log
		require.NoError(t, s.disk.store.GetLog(i, &entry))
		if entry.Type == raft.LogCommand {
			_, c, err := state.Decode(entry.Data)
			require.NoError(t, err)
			kinds = append(kinds, c.Kind())
		}
	}
	return kinds
}

func TestAGatedCommandNeverEntersTheLog(t *testing.T) {
	m := newMesh(t, time.Millisecond, steady(), "ams", "fra", "nyc", "syd")
	leader := m.nodes[m.leader(servers...)]
	for _, c := range []state.Command{registerNew("ams"), register("fra", true), registerNew("syd")} { // only Raft knows nyc
		require.True(t, m.propose("syd", c).OK)
	}
	for _, c := range []state.Command{state.RaiseFeatureLevel{Level: state.MaxFeatureLevel}, state.UseToken{FeatureLevel: 1}} {
		for node := range m.nodes {
			assert.Contains(t, m.propose(node, c).Cure, "upgrade drover on fra", "%s through %s", c.Kind(), node)
		}
		data, err := state.Encode(newID(), c) // as if the proposer's view were out of date
		require.NoError(t, err)
		a, err := m.nodes["syd"].ask(m.ctx(), request{Command: data})
		require.NoError(t, err)
		assert.Contains(t, a.Result.Cure, "upgrade drover on fra", c.Kind())
		assert.NotContains(t, loggedKinds(t, leader), c.Kind())
	}

	require.True(t, m.propose("syd", registerNew("fra")).OK)
	before, r, err := m.nodes["syd"].RaiseLevel(m.ctx())
	require.NoError(t, err)
	require.Equal(t, Levels{Mesh: 0, Latest: state.MaxFeatureLevel, Behind: []string{"nyc"}}, before)
	require.Contains(t, r.Reason, "nyc (its agent has not registered)")
	require.NotContains(t, loggedKinds(t, leader), state.KindRaiseFeatureLevel)

	require.True(t, m.propose("syd", registerNew("nyc")).OK)
	for _, q := range m.nodes {
		_, r, err := q.RaiseLevel(m.ctx())
		require.NoError(t, err)
		require.True(t, r.OK, r.Reason)
		require.Equal(t, Levels{Mesh: state.MaxFeatureLevel, Latest: state.MaxFeatureLevel}, q.Levels())
	}
	raises := slices.DeleteFunc(loggedKinds(t, leader), func(k state.Kind) bool { return k != state.KindRaiseFeatureLevel })
	require.NotEmpty(t, raises)
}

// The log may hold a raise only if it took effect: a refused one would stop the node that was rolled back.
func TestARaiseDoesNotRaceWithARollback(t *testing.T) {
	const linkDelay, headStart = 50 * time.Millisecond, 40 * time.Millisecond // the second arrives before the first is committed
	raise, rollback := state.RaiseFeatureLevel{Level: state.MaxFeatureLevel}, register("syd", false)
	for _, order := range [][2]state.Command{{raise, rollback}, {rollback, raise}} {
		synctest.Test(t, func(t *testing.T) {
			m := newMesh(t, linkDelay, wan(), servers...)
			leader := m.leader(servers...)
			for _, node := range append([]string{"syd"}, servers...) {
				require.True(t, m.propose(leader, registerNew(node)).OK)
			}
			var first sync.WaitGroup
			first.Go(func() {
				r, err := m.nodes[leader].Propose(m.ctx(), order[0])
				assert.NoError(t, err)
				assert.True(t, r.OK, "%s came first: %s", order[0].Kind(), r.Reason)
			})
			time.Sleep(headStart)
			assert.False(t, m.propose(leader, order[1]).OK, "%s came second", order[1].Kind())
			first.Wait()
			raised := m.nodes[leader].View().FeatureLevel() > state.LevelBase
			require.Equal(t, raised, slices.Contains(loggedKinds(t, m.nodes[leader]), state.KindRaiseFeatureLevel))
		})
	}
}

func TestANewMeshStartsAtTheTopUnlessAMemberIsOld(t *testing.T) {
	for name, c := range map[string]struct {
		last []state.Command
		want state.FeatureLevel
	}{
		"all are new":   {[]state.Command{registerNew("nyc"), registerNew("syd")}, state.MaxFeatureLevel},
		"an old server": {[]state.Command{registerNew("syd"), register("nyc", true)}, state.LevelBase},
		"an old peer":   {[]state.Command{registerNew("nyc"), register("syd", false)}, state.LevelBase},
	} {
		t.Run(name, func(t *testing.T) {
			m := newMesh(t, time.Millisecond, quick(), "fra", "nyc")
			cfg := m.config("ams")
			cfg.Peers = func() []string { return []string{"syd"} }
			q := m.openAs("ams", cfg)
			require.True(t, m.propose("ams", registerNew("ams")).OK)
			require.True(t, m.propose("fra", registerNew("fra")).OK)
			require.True(t, m.propose("nyc", c.last[0]).OK)
			require.NoError(t, q.Sync(m.ctx()))

			early, cancel := contextWithTimeout(m, 200*time.Millisecond)
			defer cancel()
			require.ErrorIs(t, q.raiseNewMesh(early), context.DeadlineExceeded, "one member has not registered")

			done := make(chan error, 1)
			go func() { done <- q.raiseNewMesh(m.ctx()) }()
			require.True(t, m.propose("nyc", c.last[1]).OK)
			err := <-done
			require.Equal(t, c.want == state.LevelBase, err != nil, "%v", err)
			require.NotErrorIs(t, err, context.DeadlineExceeded)
			require.NoError(t, q.Sync(m.ctx()))
			require.Equal(t, c.want, q.View().FeatureLevel())
		})
	}
}

func TestANewMeshWaitsWhileItsMembersKeepRegistering(t *testing.T) {
	for pause, want := range map[time.Duration]error{newMeshTimeout - time.Second: nil, newMeshTimeout + time.Second: context.DeadlineExceeded} {
		synctest.Test(t, func(t *testing.T) {
			m := newMesh(t, time.Millisecond, wan(), servers...)
			leader, done := m.leader(servers...), make(chan error, 1)
			go func() { done <- m.nodes[leader].raiseNewMesh(t.Context()) }()
			for _, node := range servers {
				sleep(pause)
				require.True(t, m.propose(leader, registerNew(node)).OK)
			}
			require.ErrorIs(t, <-done, want)
		})
	}
}
