//go:build root

package host

import (
	"errors"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
)

// runtimePod runs runtime.py as root and as another user. Its containers are named like files that the runtime keeps.
const runtimePod = `
apiVersion: v1
kind: Pod
metadata: {name: runtime}
spec:
  restartPolicy: Never
  terminationGracePeriodSeconds: 0
  containers:
  - name: unsettled
    image: python
    command: [python3, -B, /scripts/runtime.py]
    env: [{name: ALIVE, value: /dev/alive}]
    securityContext: {readOnlyRootFilesystem: true}
    startupProbe:
      exec: {command: [python3, -S, -c, "open('/dev/started', 'a').write('x')"]}
      periodSeconds: 1
      timeoutSeconds: 120
    livenessProbe:
      exec: {command: [python3, -S, -c, "open('$(ALIVE)', 'w')"]}
      periodSeconds: 1
      timeoutSeconds: 120
  - name: tasks
    image: python
    command: [python3, -B, /scripts/runtime.py]
    securityContext: {runAsUser: 1000}
`

func TestRuntimeSetupSurvivesMovesRestartsAndCheckpoints(t *testing.T) {
	m := begin(t)
	s := m.script(t, "ams", []byte(runtimePod))
	s.move("fra", api.MoveOptions{})
	s.during(func() {
		m.kill(t, "fra")
		m.awaitWhole(t)
	})
	s.move("ams", api.MoveOptions{Mode: "stop-copy"})
	s.during(func() {
		ams := m.clients["ams"]
		queue := "/proc/" + m.processes(t, "ams", s.pod.UID, "*tasks")[0] + "/root/dev/mqueue/jobs"
		f, err := os.Create(queue)
		require.NoError(t, err)
		require.NoError(t, f.Close())
		_, stderr, _ := m.drover(t, "ams", "migrate", "runtime", "--to", "fra")
		require.Contains(t, stderr, "it has the POSIX message queue /jobs")
		require.NoError(t, os.Remove(queue))

		saved, err := ams.CreateCheckpoint(t.Context(), "runtime", "")
		require.NoError(t, err)
		_, err = ams.RestoreCheckpoint(t.Context(), saved.Name, "")
		require.NoError(t, err)
		require.NoError(t, ams.RemoveCheckpoint(t.Context(), saved.Name))
	})
	s.finish()
}

func TestPodGetNamesAnOOMKill(t *testing.T) {
	m := begin(t)
	m.loadPython(t)
	m.run(t, "ams", []byte(`
apiVersion: v1
kind: Pod
metadata: {name: greedy}
spec:
  restartPolicy: Never
  containers:
  - {name: main, image: python, command: [python3, -S, -c, "b'x' * 2**28"], resources: {limits: {memory: 32Mi}}}
`))
	eventually(t, "the pod fails", func() error {
		if p, err := m.clients["fra"].GetPod(t.Context(), "greedy"); err != nil || p.Phase != api.PodFailed {
			return errors.Join(err, errors.New(string(p.Phase)))
		}
		return nil
	})
	stdout, _, _ := m.drover(t, "fra", "pod", "get", "greedy")
	require.Contains(t, stdout, "container main ran out of memory")
	require.Contains(t, stdout, "137 (OOMKilled)")
	require.NoError(t, m.clients["ams"].RemovePod(t.Context(), "greedy"))
}
