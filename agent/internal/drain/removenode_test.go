package drain

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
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
		err := removalRefused("removing node ams", unreachable, c.has, c.o)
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
	db := podAt("ams", "db", state.Needs{})
	db.Standby = &state.Standby{Every: time.Second}
	v := newDrainMesh(t, db, state.KeepStandby{UID: db.UID, Epoch: 1, Owner: "ams", Node: "fra", Checkpoint: "s", Taken: time.Now()}).view()
	up, down := func(string) string { return "" }, func(string) string { return "it is dead" }
	require.Nil(t, keepLastStandby("", v, up, "fra", api.RemoveNodeOptions{}))
	require.Nil(t, keepLastStandby("", v, down, "nyc", api.RemoveNodeOptions{}))
	require.Nil(t, keepLastStandby("", v, down, "fra", api.RemoveNodeOptions{DeletePods: true}))
	require.ErrorContains(t, keepLastStandby("", v, down, "fra", api.RemoveNodeOptions{Force: true}), "pod db may be the last copy")
}
