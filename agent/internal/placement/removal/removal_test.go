package removal

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/state"
)

func TestRemovalRefused(t *testing.T) {
	pods, volumes := api.Removal{Node: "ams", Pods: []string{"a", "b"}, Volumes: []string{"data"}}, api.Removal{Node: "ams", Volumes: []string{"data"}}
	force, deletePods := api.RemoveNodeOptions{Force: true}, api.RemoveNodeOptions{DeletePods: true}
	both := api.RemoveNodeOptions{Force: true, DeletePods: true}
	for name, c := range map[string]struct {
		alive bool
		has   api.Removal
		o     api.RemoveNodeOptions
		why   string // "" if the removal is allowed
		fix   string
	}{
		"dead and empty":              {},
		"alive and empty":             {alive: true, why: "its agent is alive", fix: "--force"},
		"alive, forced":               {alive: true, o: force},
		"alive with pods":             {alive: true, has: pods, why: "it runs a, b", fix: "drover node drain ams"},
		"alive with pods, all forced": {alive: true, has: pods, o: both, why: "it runs a", fix: "drover node drain ams"},
		"alive with volumes":          {alive: true, has: volumes, o: force, why: "it has volume data", fix: "--delete-pods"},
		"alive, volumes given up":     {alive: true, has: volumes, o: deletePods, why: "its agent is alive", fix: "--force"},
		"alive, volumes forced":       {alive: true, has: volumes, o: both},
		"dead with pods":              {has: pods, why: "it has the only copy of a, b, volume data", fix: "Their data is lost"},
		"dead with pods, forced":      {has: pods, o: force, why: "it has the only copy of a", fix: "--delete-pods"},
		"dead, pods given up":         {has: pods, o: deletePods},
	} {
		unreachable := "it does not answer"
		if c.alive {
			unreachable = ""
		}
		err := removalRefused("removing node ams", unreachable, holdings{Removal: c.has}, c.o)
		if c.why == "" {
			require.Nil(t, err, name)
			continue
		}
		require.NotNil(t, err, name)
		require.Equal(t, api.FailedPrecondition, err.Code, name)
		require.Contains(t, err.Why, c.why, name)
		require.Contains(t, err.Cure, c.fix, name)
	}
}

func TestANodeWithTheLastCopyInAStandbyIsNotRemovedUnasked(t *testing.T) {
	v := withStandby(t)
	require.Nil(t, keepLastStandby("", v, up, "fra", api.RemoveNodeOptions{}))
	require.Nil(t, keepLastStandby("", v, down, "nyc", api.RemoveNodeOptions{}))
	require.Nil(t, keepLastStandby("", v, down, "fra", api.RemoveNodeOptions{DeletePods: true}))
	require.ErrorContains(t, keepLastStandby("", v, down, "fra", api.RemoveNodeOptions{Force: true}), "pod db may be the last copy")
}

func TestAFinishedPodNeedsNoDrain(t *testing.T) {
	v, finished := withStandby(t), func(state.View, state.Pod) bool { return true }
	_, refusal := Check("", v, up, finished, "ams", api.RemoveNodeOptions{Force: true})
	require.ErrorContains(t, refusal, "finished pod db")
	lost, refusal := Check("", v, up, finished, "ams", api.RemoveNodeOptions{Force: true, DeletePods: true})
	require.Nil(t, refusal)
	require.Contains(t, lost.Pods, "db")
}

func up(string) string   { return "" }
func down(string) string { return "it is dead" }

// withStandby has the pod db on ams, and its standby on fra.
func withStandby(t *testing.T) state.View {
	m := agenttest.ThreeNodes(t).Machine
	plain, _ := m.View().Pod("plain")
	for _, c := range []state.Command{
		state.CreatePod{Name: "db", UID: "u", Node: "ams", Containers: plain.Containers, Manifest: plain.Manifest, Standby: &state.Standby{Every: time.Second}},
		state.KeepStandby{UID: "u", Epoch: 1, Owner: "ams", Node: "fra", Checkpoint: "s", Taken: time.Now()},
	} {
		require.Empty(t, m.Apply(c).Reason)
	}
	return m.View()
}
