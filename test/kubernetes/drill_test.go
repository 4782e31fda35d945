//go:build kubernetes

package kubernetes

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/internal/drill/report"
	"github.com/drover-mesh/drover/test/kubelab"
)

const drillScenario = `
name: kubernetes
allow: [quorum-loss] # a lab of two nodes has no server to spare
steps:
  - move: {}
    faults:
      - {kind: partition, node: source, peers: [target], at: source.presync, for: 2s}
  - wait: 1s
    faults:
      - {kind: pause, process: container, for: 1s}
  - move: {}
    faults:
      - {kind: cpu-pressure, cores: 1, for: 2s}
      - {kind: kill, process: agent, node: target, at: target.gate}
checks:
  settleWithin: 90s
  probes:
    - {name: counter, tcp: {port: 7000}}
`

// TestDrill runs a live drill from a Kubernetes node. It needs only one node in each cluster.
func TestDrill(t *testing.T) {
	e := newExclusiveEnv(t)
	t.Cleanup(e.awaitAgents)
	p := e.runPod("ams", "web").migrate("--to-cluster", west) // the mesh knows a pod from its first move on
	name, client := "web."+e.ns+"."+east, e.connect("ams", p.counter())

	assert.Regexp(t, name+` .* [1-9][\d.]* ?Mi`, e.on("ams", kubelab.NodeCLI, "top", "pods"))
	assert.Regexp(t, p.Spec.NodeName+`.*\d%`, e.on("ams", kubelab.NodeCLI, "top", "nodes"))
	_, err := e.tryOn("ams", kubelab.NodeCLI, "migrate", name, "--to", east)
	assert.ErrorContains(t, err, "use kubectl drover migrate", "only a drill may move it without the cluster's permission")
	for _, pod := range []string{name, "web"} {
		_, err = e.tryOn("ams", kubelab.NodeCLI, "pod", "sleep", pod)
		assert.ErrorContains(t, err, "the kubelet's pods can't sleep")
	}

	out := e.on("ams", "sh", "-c", `echo "$1" | "$0" drill run - --pod "$2" --output json`, kubelab.NodeCLI, drillScenario, name)
	var r report.Report
	require.NoError(t, json.Unmarshal([]byte(out), &r))
	t.Logf("%+v\n%+v", r.Steps, r.Faults)
	require.True(t, r.Passed, out)
	assert.Empty(t, r.Steps[0].Error, "a cut before the freeze only delays the move")
	assert.Len(t, r.Faults, 4)
	e.unbroken(client)

	assert.Regexp(t, `drill-.*Succeeded`, e.kubectl(west, "get", "migrations"))
	assert.Regexp(t, `DrillStarted.*`+name, e.on("ams", kubelab.NodeCLI, "events"))
	e.trace("table netdev drill")
	e.trace("/run/drover/witness")
}
