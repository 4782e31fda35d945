package quorum

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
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
	for i := range 6 {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			m := emptyMesh(t, time.Millisecond, quick(), "ams")
			q := m.open("ams")
			require.True(t, m.propose("ams", registerNew("ams")).OK)
			require.True(t, m.propose("ams", registerNew("syd")).OK)
			var both sync.WaitGroup
			var results [2]state.Result
			commands := [2]state.Command{state.RaiseFeatureLevel{Level: state.MaxFeatureLevel}, register("syd", false)}
			for _, j := range []int{i % 2, 1 - i%2} {
				both.Go(func() {
					var err error
					results[j], err = q.Propose(m.ctx(), commands[j])
					assert.NoError(t, err)
				})
			}
			both.Wait()
			require.NotEqual(t, results[0].OK, results[1].OK, "exactly one of them wins")
			require.Equal(t, results[0].OK, slices.Contains(loggedKinds(t, q), state.KindRaiseFeatureLevel))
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
