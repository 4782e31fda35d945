package pod

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestHooksAndGRPCProbesAreRead(t *testing.T) {
	m := parse(t, with(`  initContainers:
  - name: proxy
    image: a
    restartPolicy: Always
    ports: [{name: admin, containerPort: 81}]
    readinessProbe: {grpc: {port: 82, service: shop}}
    lifecycle: {postStart: {httpGet: {port: admin, path: warm}}, preStop: {sleep: {seconds: 3}}}
`, ""))
	require.True(t, m.Sidecar("proxy"))
	require.Equal(t, &GRPCProbe{Port: 82, Service: "shop"}, m.Probes("proxy").Readiness.GRPC)
	postStart, preStop := hooks(m.container("proxy"))
	require.Equal(t, &Hook{HTTP: &HTTPProbe{Scheme: "http", Port: 81, Path: "/warm"}}, postStart)
	require.Equal(t, &Hook{Sleep: 3 * time.Second}, preStop)
}

func TestInvalidHooksAndSidecars(t *testing.T) {
	const sidecar = "restartPolicy: Always, "
	for fields, want := range map[string]string{
		"restartPolicy: Never":                                       "restartPolicy: ",
		"lifecycle: {preStop: {sleep: {seconds: 1}}}":                "lifecycle: init containers run to completion",
		"startupProbe: {grpc: {port: 1}}":                            "startupProbe: init containers run to completion",
		sidecar + "startupProbe: {grpc: {port: 70000}}":              "startupProbe.grpc.port: must be between",
		sidecar + "lifecycle: {preStop: {sleep: {seconds: 31}}}":     "lifecycle.preStop.sleep.seconds: 31 is not between",
		sidecar + "lifecycle: {postStart: {exec: {command: []}}}":    "lifecycle.postStart.exec.command: required",
		sidecar + "lifecycle: {postStart: {httpGet: {port: admin}}}": "lifecycle.postStart.httpGet.port: no port",
		sidecar + "lifecycle: {postStart: {}}":                       "lifecycle.postStart: exactly one of",
	} {
		_, err := ParseManifest([]byte(with("  initContainers: [{name: i, image: a, "+fields+"}]\n", "")))
		require.ErrorContains(t, err, "spec.initContainers[0]."+want)
	}
}

func TestSidecarRequestsAddToThoseOfLaterContainers(t *testing.T) {
	needs := parse(t, with(`  initContainers:
  - {name: before, image: a, resources: {requests: {cpu: 450m}}}
  - {name: sidecar, image: a, restartPolicy: Always, resources: {requests: {cpu: 100m, memory: 10Mi}}}
  - {name: after, image: a, resources: {requests: {cpu: 400m}}}
`, "    resources: {requests: {cpu: 200m, memory: 20Mi}}\n")).Needs()
	require.EqualValues(t, 500, needs.CPU)
	require.EqualValues(t, 30<<20, needs.Memory)
}
