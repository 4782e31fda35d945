package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/api/apitest"
)

func TestMeshUpgrade(t *testing.T) {
	behind := api.Errorf(api.FailedPrecondition, "upgrading the mesh", "not all nodes support feature level 1: fra (version v0, level 0)").
		WithCure("upgrade drover on fra")
	var got strings.Builder
	for _, agent := range []struct {
		name    string
		upgrade func() (api.MeshUpgrade, error)
	}{
		{"raised", func() (api.MeshUpgrade, error) { return api.MeshUpgrade{FeatureLevel: 1}, nil }},
		{"nothing to do", func() (api.MeshUpgrade, error) { return api.MeshUpgrade{PreviousFeatureLevel: 1, FeatureLevel: 1}, nil }},
		{"a node is behind", func() (api.MeshUpgrade, error) { return api.MeshUpgrade{}, behind }},
		{"the agent is old", nil},
	} {
		socket := apitest.Serve(t, &apitest.Backend{Node: "ams", OnUpgrade: agent.upgrade}, nil)
		for _, format := range []string{"table", "json"} {
			c, code := drover(t, socket, []string{"mesh", "upgrade", "-o", format})
			output := strings.ReplaceAll(c.stdout.String()+c.stderr.String(), socket, "SOCKET")
			fmt.Fprintf(&got, "# %s, %s: exit code %d\n%s", agent.name, format, code, output)
		}
	}
	golden(t, "mesh-upgrade", got.String())
}

func TestStatusShowsTheFeatureLevel(t *testing.T) {
	for want, status := range map[string]api.Status{
		"level 1, the latest": {AppliedIndex: 9, FeatureLevel: 1, LatestFeatureLevel: 1},
		"level 1; all nodes support level 2: run drover mesh upgrade":   {AppliedIndex: 9, FeatureLevel: 1, LatestFeatureLevel: 2, UpgradeAvailable: true},
		"level 1; this node supports level 2":                           {AppliedIndex: 9, FeatureLevel: 1, LatestFeatureLevel: 2},
		"level 0; for level 1, upgrade drover on fra, nyc":              {AppliedIndex: 9, LatestFeatureLevel: 1, NodesToUpgrade: []string{"fra", "nyc"}},
		"level not known yet":                                           {LatestFeatureLevel: 1},
		"level not reported: this node's agent predates feature levels": {AppliedIndex: 9},
	} {
		c, code := drover(t, apitest.Serve(t, &apitest.Backend{Status: status}, nil), []string{"status"})
		require.Zero(t, code)
		require.Contains(t, c.stdout.String(), "Features:   "+want+"\n")
	}
}
