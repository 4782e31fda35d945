//go:build root

package host

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
)

// sidecarPod returns a pod whose two containers run the given cases of sidecar.py.
func sidecarPod(pauses int, cases string) []byte {
	return fmt.Appendf(nil, `
apiVersion: v1
kind: Pod
metadata: {name: sidecar}
spec:
  restartPolicy: Never
  terminationGracePeriodSeconds: 0
  volumes: [{name: disk, emptyDir: {}}, {name: memory, emptyDir: {medium: Memory}}]
  containers:
  - name: client
    image: python
    command: [python3, -B, /scripts/sidecar.py, client, "%[1]d", %[2]s]
    volumeMounts: [{name: disk, mountPath: /disk}, {name: memory, mountPath: /memory}]
  - name: server
    image: python
    command: [python3, -B, /scripts/sidecar.py, server, "%[1]d", %[2]s]
    volumeMounts: [{name: disk, mountPath: /disk}, {name: memory, mountPath: /memory}]
`, pauses, cases)
}

func TestSocketsBetweenContainersSurviveRollbacksMovesAndCheckpoints(t *testing.T) {
	m := begin(t)
	s := m.script(t, "ams", sidecarPod(5, "unix, tcp, closed, waiting"))
	s.during(func() { // the agent dies while the pod's loopback device is locked
		met := m.meet(t, "ams", "checkpoint.dumped", func() { m.kill(t, "ams") })
		_, err := m.clients["ams"].CreateCheckpoint(t.Context(), "sidecar", "")
		require.True(t, met(), "%v", err)
		m.awaitWhole(t)
	})
	s.during(func() {
		met := m.meet(t, "ams", "source.final", func() {
			_, err := m.clients["nyc"].CancelMigration(t.Context(), "sidecar")
			assert.NoError(t, err)
		})
		_, err := m.migrate(t.Context(), t, "ams", "sidecar", "fra")
		require.True(t, met(), "%v", err)
		require.Equal(t, api.Aborted, api.AsError(err).Code, "%v", err)
	})
	require.Empty(t, s.move("fra", api.MoveOptions{}).Warnings)
	s.move("nyc", api.MoveOptions{Mode: "stop-copy"})
	s.during(func() {
		saved, err := m.clients["nyc"].CreateCheckpoint(t.Context(), "sidecar", "")
		require.NoError(t, err)
		_, err = m.clients["nyc"].RestoreCheckpoint(t.Context(), saved.Name, "")
		require.NoError(t, err)
		require.NoError(t, m.clients["nyc"].RemoveCheckpoint(t.Context(), saved.Name))
	})
	s.finish()
}
