//go:build root

package host

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

// The pods ignore their stop signal, so the drain begins during their grace period.
func TestADrainDuringAnUpdateLeavesNothing(t *testing.T) {
	const manifest = `{apiVersion: v1, kind: Pod, metadata: {name: %s}, spec: {nodeName: fra, terminationGracePeriodSeconds: %d, volumes: [{name: v, %s}],
  containers: [{name: main, image: nginx, command: [sh, -c, "echo %[2]d >>/v/log; exec sleep 1d"], volumeMounts: [{name: v, mountPath: /v}]}]}}`
	m := begin(t)
	m.opened(t, "fra")
	for site := range m.clients {
		require.NoError(t, m.load(t.Context(), site, "nginx", images["nginx"]))
	}
	apply := func(grace int) {
		m.applyAll(t, fmt.Sprintf(manifest, "db", grace, "persistentVolumeClaim: {claimName: ledger}"), fmt.Sprintf(manifest, "web", grace, "emptyDir: {}"))
	}
	apply(15)
	m.removeWithVolume(t, "db", "ledger")
	m.awaitListed(t, "db .*Running", "web .*Running")
	apply(0)
	m.awaitListed(t, "db .*Terminating", "web .*Terminating")

	t.Log(m.do(t, "ams", "node", "drain", "fra"))
	require.NotEqual(t, "fra", m.awaitSettled(t, "web").Node)
	require.NotEqual(t, "fra", m.awaitSettled(t, "db").Node)
	m.awaitOutput(t, m.adminSite("ams"), "^15\n0\n$", "pod", "exec", "db", "--", "cat", "/v/log")
}
