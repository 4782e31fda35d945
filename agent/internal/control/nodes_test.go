package control

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
)

func TestWhichNodesMayBeRemoved(t *testing.T) {
	pods, volumes := api.Removal{Node: "ams", Pods: []string{"a", "b"}, Volumes: []string{"data"}}, api.Removal{Node: "ams", Volumes: []string{"data"}}
	force, give := api.RemoveNodeOptions{Force: true}, api.RemoveNodeOptions{DeletePods: true}
	both := api.RemoveNodeOptions{Force: true, DeletePods: true}
	for name, c := range map[string]struct {
		alive bool
		has   api.Removal
		o     api.RemoveNodeOptions
		why   string // "" if it may
		cure  string
	}{
		"dead and empty":              {},
		"alive and empty":             {alive: true, why: "its agent is alive", cure: "--force"},
		"alive, forced":               {alive: true, o: force},
		"alive with pods":             {alive: true, has: pods, why: "it runs a, b", cure: "drover node drain ams"},
		"alive with pods, all forced": {alive: true, has: pods, o: both, why: "it runs a", cure: "drover node drain ams"},
		"alive with volumes":          {alive: true, has: volumes, o: force, why: "it has volume data", cure: "--delete-pods"},
		"alive, volumes given up":     {alive: true, has: volumes, o: give, why: "its agent is alive", cure: "--force"},
		"alive, volumes forced":       {alive: true, has: volumes, o: both},
		"dead with pods":              {has: pods, why: "it has a, b, volume data", cure: "All that they had is lost"},
		"dead with pods, forced":      {has: pods, o: force, why: "it has a", cure: "--delete-pods"},
		"dead, pods given up":         {has: pods, o: give},
	} {
		gone := "it does not answer"
		if c.alive {
			gone = ""
		}
		err := removalRefused("removing node ams", gone, c.has, c.o)
		if c.why == "" {
			require.Nil(t, err, name)
			continue
		}
		require.NotNil(t, err, name)
		require.Equal(t, api.FailedPrecondition, err.Code, name)
		require.Contains(t, err.Why, c.why, name)
		require.Contains(t, err.Cure, c.cure, name)
	}
}
