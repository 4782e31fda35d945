//go:build kubernetes

package kubernetes

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/test/lab"
)

// TestSample is what make test-kubernetes-sample runs: a pod of two containers moves to another cluster and back, under clients.
// It needs only one node in each cluster.
func TestSample(t *testing.T) {
	e := newEnv(t)
	e.apply(east, `
apiVersion: v1
kind: Pod
metadata: {name: web}
spec:
  runtimeClassName: drover
  nodeName: ams
  containers:
    - {name: first, image: $IMAGE, volumeMounts: [{name: data, mountPath: /data}]}
    - {name: second, image: $IMAGE, args: [-offset=1]}
  volumes: [{name: data, emptyDir: {}}]
`)
	p := e.pod(east, "web")
	p.do("open?path=/data/file&text=volume")
	p.do("open?path=/tmp/file&text=layer")
	p.do("dirty?mib=8&pages=200")
	address, first, second := p.Status.PodIP, p.state(), p.at(1).state()
	toFirst, toSecond := e.connect("ams", p.counter()), e.connect("ams", p.at(1).counter())

	for _, cluster := range []string{west, east} {
		source := p
		p = source.migrate("--to-cluster", cluster)
		e.unbroken(toFirst, toSecond)
		require.Equal(t, address, p.Status.PodIP)
		now := p.state()
		require.Equal(t, first.Boot, now.Boot)
		require.Equal(t, first.Files, now.Files)
		require.Zero(t, now.Corrupt)
		require.Equal(t, second.Boot, p.at(1).state().Boot)
		require.Equal(t, "volumelayer", p.exec("cat /data/file /tmp/file"))
		require.Zero(t, p.restarts())
		source.gone()
	}

	require.Regexp(t, `drover_migrations_total\{.*result="succeeded".*\} [1-9]`, e.metrics("ams"))

	// The leak check that ends each test must be able to see a moved pod.
	found, err := e.tracesOn(p.Spec.NodeName)
	require.NoError(t, err)
	for _, kind := range []string{"mount", "route", "file", "cgroup", "pod of the mesh"} {
		require.Contains(t, "\n"+strings.Join(found, "\n"), "\n"+kind+": ")
	}
}

// metrics scrapes the agent of a node.
func (e *env) metrics(node string) string {
	e.t.Helper()
	client := http.Client{Timeout: waitTimeout, Transport: &http.Transport{DialContext: e.lab.Dialer(node), DisableKeepAlives: true}}
	resp, err := client.Get("http://" + lab.MetricsAddress + "/metrics")
	require.NoError(e.t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	require.NoError(e.t, err)
	return string(text)
}
