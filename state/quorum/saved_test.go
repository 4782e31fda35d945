package quorum

import (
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
