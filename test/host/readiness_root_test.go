//go:build root

package host

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// probedService has a pod that logs each probe. After SIGUSR1 it exits, and never listens again.
const probedService = `
apiVersion: v1
kind: Service
metadata: {name: probed}
spec: {selector: {app: probed}, ports: [{port: 8000}]}
---
apiVersion: v1
kind: Pod
metadata: {name: probed, labels: {app: probed}}
spec:
  terminationGracePeriodSeconds: 0
  volumes: [{name: data, emptyDir: {}}]
  containers:
  - name: main
    image: python
    volumeMounts: [{name: data, mountPath: /data}]
    readinessProbe: {tcpSocket: {port: 8000}, initialDelaySeconds: 3, periodSeconds: 1, failureThreshold: 1000}
    command:
    - python3
    - -Sc
    - |
      import os, signal, socket
      if os.path.exists('/data/ran'): signal.pause()
      os.mkdir('/data/ran')
      signal.signal(signal.SIGUSR1, lambda *_: os._exit(1))
      s = socket.create_server(('', 8000))
      while True:
          s.accept()[0].close()
          print('probed', flush=True)
`

func TestAPodStaysInItsServiceUntilItsContainerRestarts(t *testing.T) {
	m := begin(t)
	m.loadPython(t)
	drover := func(args ...string) string {
		t.Helper()
		stdout, stderr, exit := m.drover(t, "ams", args...)
		require.Zero(t, exit, "%s: %s%s", args, stdout, stderr)
		return stdout
	}
	endpoints := func() string {
		_, rest, found := strings.Cut(drover("get", "service", "probed"), "8000/TCP")
		require.True(t, found)
		return strings.Fields(rest)[0]
	}
	staysUntilProbed := func(after string) {
		before := drover("logs", "probed")
		eventually(t, "a probe after "+after, func() error {
			require.Equal(t, "1", endpoints(), "after "+after)
			if drover("logs", "probed") == before {
				return errors.New("none has run")
			}
			return nil
		})
	}
	file := filepath.Join(t.TempDir(), "probed.yaml")
	require.NoError(t, os.WriteFile(file, []byte(probedService), 0o600))
	drover("apply", "--wait", "--timeout", "1m", "-f", file)
	defer drover("delete", "-f", file)
	staysUntilProbed("apply")
	require.Regexp(t, `Egress: +on`, drover("mesh", "network"), "in a new mesh")

	to := "fra"
	if m.awaitSettled(t, "probed").Node == to {
		to = "nyc"
	}
	drover("migrate", "probed", "--to", to)
	staysUntilProbed("a move")
	m.kill(t, to)
	m.heal(t)
	m.awaitSettled(t, "probed")
	staysUntilProbed("an agent restart")

	m.drover(t, "ams", "exec", "probed", "--", "python3", "-Sc", "import os, signal; os.kill(1, signal.SIGUSR1)") // may die with the container
	eventually(t, "the restarted pod leaves its Service", func() error {
		if m.awaitSettled(t, "probed").Restarts() == 0 || endpoints() != "0" {
			return errors.New("it has not")
		}
		return nil
	})
}
