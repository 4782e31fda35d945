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
	"github.com/drover-mesh/drover/test/internal/slowsync"
	"github.com/drover-mesh/drover/test/kubelab"
	"github.com/drover-mesh/drover/test/wan"
)

// nodesOfEast returns the mesh's only server, and the plain node beside it.
func (e *env) nodesOfEast() (server, plain string) {
	var mesh struct{ Nodes []api.Node }
	require.NoError(e.t, json.Unmarshal([]byte(e.on("ams", kubelab.NodeCLI, "node", "ls", "--output=json")), &mesh))
	servers := slices.DeleteFunc(mesh.Nodes, func(n api.Node) bool { return n.Role == "plain" })
	require.Len(e.t, servers, 1, "run it with -one-server")
	if strings.Contains(servers[0].Name, "nyc") {
		return "nyc", "ams"
	}
	return "ams", "nyc"
}

func TestOneServerPauseWaitsForNoDisk(t *testing.T) {
	const sync = 3 * time.Second
	e := newExclusiveEnv(t)
	_, source := e.nodesOfEast()
	p := e.runPod(source, "web")
	client := e.connect(source, p.counter())
	before, after := e.breakAt(source, "source.freeze"), e.breakAt("fra", "target.complete")
	name := p.startMigration("--to-cluster", west, "--handover", "early")
	before.await()
	var stops []func() (string, error)
	for _, node := range []string{source, "fra"} {
		stop, err := slowsync.Start(t.Context(), e.lab, node, e.agentPID(node), sync)
		require.NoError(t, err)
		stops = append(stops, stop)
	}
	before.release()
	after.await()
	var syncs string
	for _, stop := range stops {
		seen, err := stop()
		require.NoError(t, err)
		syncs += seen
	}
	after.release()
	e.moved(e.finished(east, name))
	e.unbroken(client)
	require.Contains(t, syncs, "DELAYED")
	require.Less(t, client().LongestGap, sync, syncs)
}

// A pause that waits for a commit takes at least the server's round trip.
func TestOneServerIsNotAwaitedInThePause(t *testing.T) {
	const roundTrip = 2 * time.Second
	e := newExclusiveEnv(t)
	server, source := e.nodesOfEast()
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
