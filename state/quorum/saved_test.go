package quorum

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/state"
)

func TestAPlainNodeContinuesFromASavedStateOfThisHistory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMesh(t, time.Millisecond, quick(), servers...)
		leader := m.leader(servers...)
		m.bootstrap(leader)
		old := m.nodes[leader].View()
		m.fill(leader, 6, 900_000) // more than the tail holds
		recent := m.nodes[leader].View()
		m.fill(leader, 3, 10)
		sleep(time.Second)
		forked := func(commands int) state.View {
			fork := state.NewAt(recent)
			for range commands {
				fork.ApplyOnce(newID(), register("ghost", false))
			}
			return fork.View()
		}
		for name, saved := range map[string]state.View{"recent": recent, "old": old, "forked": forked(1), "ahead": forked(100), "none": {}} {
			cfg := m.config(plain)
			cfg.Saved = func() state.View { return saved }
			q := m.openAs(plain, cfg)
			m.agree(plain, leader)
			require.Equal(t, name != "recent", snapshotted(q, recent.Index()+1), name)
			m.stop(plain)
		}
	})
}

func TestARestartedNodeRunsItsPodsWhileASnapshotArrives(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newThinMesh(t)
		m.protect("pay", "u-pay", plain, m.leader)
		m.leased(plain, "u-pay")
		saved := m.nodes[plain].View()
		noise, random := make([]byte, 700_000), rand.NewChaCha8([32]byte{})
		for i := range 8 { // more than the tail holds, and it can't be compressed
			_, err := random.Read(noise)
			require.NoError(t, err)
			c := create(fmt.Sprint("pod-", i), fmt.Sprint("u-pod-", i))
			c.Manifest, err = json.Marshal(map[string][]byte{"a": noise})
			require.NoError(t, err)
			require.True(t, m.propose(m.leader, c).OK)
		}
		sleep(time.Minute)
		m.fill(m.leader, 1, 1) // trims the tail, now that its pins have expired

		m.stop(plain)
		m.narrow.Store(true)
		cfg := m.thinConfig(plain)
		cfg.Saved = func() state.View { return saved }
		q := m.openAs(plain, cfg)
		for range keepaliveFor/time.Second + 10 {
			sleep(time.Second)
			require.True(t, m.runs(plain, q, "u-pay"))
		}
		require.Equal(t, saved.Index(), q.View().Index(), "else this test shows nothing")
		sleep(time.Minute)
		require.Equal(t, m.nodes[m.leader].View().Index(), q.View().Index())
	})
}
