//go:build kubernetes

package kubernetes

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/test/kubelab"
	"github.com/drover-mesh/drover/test/wan"
)

// A pause that waits for a commit takes at least the server's round trip.
func TestOneServerIsNotAwaitedInThePause(t *testing.T) {
	const roundTrip = 2 * time.Second
	e := newExclusiveEnv(t)
	var mesh struct{ Nodes []api.Node }
	require.NoError(t, json.Unmarshal([]byte(e.on("ams", kubelab.NodeCLI, "node", "ls", "--output=json")), &mesh))
	servers := slices.DeleteFunc(mesh.Nodes, func(n api.Node) bool { return n.Role == "plain" })
	require.Len(t, servers, 1, "run it with -one-server")
	server, source := "ams", "nyc"
	if strings.Contains(servers[0].Name, source) {
		server, source = source, server
	}

	e.apply(east, `
{apiVersion: v1, kind: Pod, metadata: {name: web, annotations: {move.drover.dev/handover: committed}},
 spec: {runtimeClassName: drover, nodeName: `+source+`, containers: [{name: app, image: $IMAGE}]}}`)
	p := e.pod(east, "web")
	client := e.connect(source, p.counter())
	for _, end := range []string{source, "fra"} {
		require.NoError(t, e.lab.WAN().Set(t.Context(), server, end, wan.Change{Delay: new(roundTrip / 2)}))
		t.Cleanup(func() {
			require.NoError(t, e.lab.WAN().Set(e.ctx(), server, end, wan.Change{Delay: new(2 * time.Millisecond)}))
		})
	}

	p = p.migrate("--to-cluster", west, "--handover", "auto")
	e.unbroken(client)
	require.Less(t, client().LongestGap, roundTrip)
	p.migrate("--to-cluster", east, "--to-node", source)
	e.unbroken(client)
	require.Greater(t, client().LongestGap, roundTrip, "the annotation makes the pod wait")
}
