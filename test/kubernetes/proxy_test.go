//go:build kubernetes

package kubernetes

import (
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/test/kubelab"
	"github.com/drover-mesh/drover/test/workload"
)

func TestConnectionsThroughASidecarProxyLiveOn(t *testing.T) {
	e := newEnv(t)
	const image = "localhost/proxy:1"
	path, err := workload.Image(t.Context(), func(line string) { t.Log(line) }, workload.ProxyPackages()...)
	require.NoError(t, err)
	layer, err := os.ReadFile(path)
	require.NoError(t, err)
	archive, err := kubelab.Archive(kubelab.Image{Name: image, Layers: [][]byte{layer}})
	require.NoError(t, err)
	require.NoError(t, e.lab.Import(t.Context(), archive))

	w := newWired(e, workload.Proxy(image, "nft"))
	for _, flags := range []string{"--to-node nyc", "--to-cluster " + west} {
		w.pod = w.migrate(strings.Fields(flags)...)
		w.clients["new, from the pod, after "+flags] = w.dial(w.peers["ams"].counter())
		w.clients["new, to the pod, after "+flags] = e.connect("nyc", w.counter())
		w.check("after " + flags)
		established := w.exec("netstat -tn | grep ESTABLISHED")
		// Each has a socket of the proxy at one of its two ports.
		require.GreaterOrEqual(t, strings.Count(established, ":15001 ")+strings.Count(established, ":15006 "), len(w.clients), established)
	}
	require.Zero(t, w.restarts())
}
