package migrate

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/state"
)

// groupMove is the move of redis in a group with the pod web, whose commands the test proposes.
type groupMove struct {
	*world
	ended chan error
}

func startGroupMove(t *testing.T, mode Mode) groupMove {
	g := groupMove{newWorld(t), make(chan error, 1)}
	for _, n := range g.machine.View().Nodes() {
		n.Version = state.VersionWithLevel("v1", state.LevelPlacement)
		g.commit(state.RegisterNode{Node: n})
	}
	plan := g.plan()
	plan.Mode, plan.Group = mode, "g"
	g.commit(state.RaiseFeatureLevel{Level: state.LevelPlacement})
	g.commit(state.CreatePod{Name: "web", UID: "u2", Manifest: []byte(`{}`), Node: "ams", Containers: plan.Pod.Containers})
	g.commit(state.CreateGroup{Group: "g", Pods: []string{"redis", "web"}})
	for _, name := range []string{"ams", "fra"} {
		a := g.start(name)
		t.Cleanup(func() { a.stop(); a.arrivals.Close() })
	}
	go func() { g.ended <- g.hosts["ams"].agent.move(t.Context(), plan, func(Progress) {}) }()
	return g
}

// commit applies a command, and gives the agents some virtual time to react.
func (g groupMove) commit(c state.Command) {
	g.mu.Lock()
	r := g.machine.Apply(c)
	g.ring()
	g.mu.Unlock()
	require.True(g.t, r.OK, r.Reason)
	<-time.After(2 * refreshFiles)
	synctest.Wait()
}

// runsOn returns the host on which redis executes, or "".
func (g groupMove) runsOn() string {
	g.mu.Lock()
	defer g.mu.Unlock()
	for name, h := range g.hosts {
		if h.running && !h.frozen {
			return name
		}
	}
	return ""
}

func TestAMemberFreezesAndResumesOnlyWithItsGroup(t *testing.T) {
	for _, mode := range Modes() {
		for want, decision := range map[string]state.Command{
			"fra": state.AdvanceMember{Migration: "web", Node: "fra", Stage: state.MemberVerified},
			"ams": state.Abort{Migration: "web", Reason: "disk full"},
		} {
			synctest.Test(t, func(t *testing.T) {
				g := startGroupMove(t, mode)
				g.commit(state.Reserve{Migration: "web", Pod: "web", Source: "ams", Target: "fra", Group: "g"})
				require.Equal(t, "ams", g.runsOn(), mode)
				g.commit(state.AdvanceMember{Migration: "web", Node: "ams", Stage: state.MemberStaged})
				require.Equal(t, "ams", g.runsOn(), mode)
				g.commit(state.AdvanceMember{Migration: "web", Node: "ams", Stage: state.MemberReady})
				require.Empty(t, g.runsOn(), mode)
				g.commit(decision)
				require.Equal(t, want, g.runsOn(), mode)
				if err := <-g.ended; want == "ams" {
					require.ErrorContains(t, err, "pod web: disk full")
				} else {
					require.NoError(t, err)
				}
			})
		}
	}
}

func TestAGroupEndsIfAMemberNeverStarts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := startGroupMove(t, PreCopy)
		require.ErrorContains(t, <-g.ended, "the move of web has not started")
		group, _ := g.hosts["ams"].agent.View().Group("g")
		require.Equal(t, state.Aborted, group.Phase)
		require.Equal(t, "ams", g.runsOn())
	})
}
