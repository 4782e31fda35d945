//go:build root

package host

import (
	"encoding/json"
	"fmt"
	"regexp"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
)

// busyPod has a container that holds 48 MiB and wants more CPU than its limit, and one that runs out of memory at its first
// two starts and whenever /again appears. Each word that starts with s3cret is a marker; see requireNoSecrets.
const busyPod = `
apiVersion: v1
kind: Pod
metadata:
  name: busy
  annotations: {example.org/note: s3cret-annotation, drover.dev/migration-mode: pre-copy}
spec:
  terminationGracePeriodSeconds: 0
  containers:
  - name: main
    image: python
    env: [{name: PASSWORD, value: s3cret-env}]
    resources: {requests: {cpu: 100m}, limits: {cpu: 200m, memory: 128Mi}}
    command:
    - python3
    - -Sc
    - |
      import os
      held = b'x' * (48 << 20), 'yromem-terc3s'[::-1] * 1000
      print('gol-terc3s'[::-1], flush=True)
      f = open('/' + os.environ['PASSWORD'], 'w'); f.write('elif-terc3s'[::-1]); f.flush()
      while True: pass
    args: [--token=s3cret-argument]
  - name: greedy
    image: python
    resources: {limits: {memory: 32Mi}}
    command:
    - python3
    - -Sc
    - |
      import os, time
      with open('/starts', 'a') as f: f.write('x')
      while os.path.getsize('/starts') > 2 and not os.path.exists('/again'): time.sleep(0.05)
      b'x' * 2**28
`

// An operator looks into a pod that crashes: with pod ls, with top, and with a support bundle. The parts share their pod and
// its moves, and run while the pod waits for its back-off.
func TestInspectingAPodThatCrashes(t *testing.T) {
	m := begin(t)
	m.loadPython(t)
	m.run(t, "ams", []byte(busyPod))
	m.awaitOutput(t, "nyc", `busy +1/2 +CrashLoopBackOff +1 \(\d+s ago\)`, "pod", "ls")
	m.awaitOutput(t, "nyc", `greedy +CrashLoopBackOff +1 +137 \(OOMKilled\), \d+s ago +(in \d+s|now)`, "pod", "get", "busy")
	secrets := m.plantSecrets(t)
	m.requireUsage(t)
	before := m.awaitGreedy(t, func(c api.Container) bool { return c.Restarts == 2 && c.State == "Running" })
	require.Equal(t, "OOMKilled", before.LastExit.Reason)

	met := m.meet(t, "fra", "target.restore", func() { // CRIU's error then names the file, and so the env value
		assert.NoError(t, m.Exec(t.Context(), "fra", "find", "/var/lib/drover", "-name", "s3cret-env", "-delete").Run())
	})
	_, err := m.migrate(t.Context(), t, "ams", "busy", "fra")
	require.True(t, met())
	require.ErrorContains(t, err, "s3cret-env")
	m.awaitSettled(t, "busy")
	_, err = m.migrate(t.Context(), t, "ams", "busy", "fra")
	require.NoError(t, err)
	m.awaitSettled(t, "busy")
	m.requireBundleOfMesh(t, secrets)

	m.restart(t, "fra", func() {
		m.requireBundleWithoutAgent(t, "fra", secrets)
		stdout, stderr, _ := m.drover(t, "nyc", "pod", "ls")
		require.Regexp(t, `busy +- +Unknown +- `, stdout)
		require.Contains(t, stderr, "fra did not report the status and restarts of 1 pod")
	})
	after := m.awaitGreedy(t, func(c api.Container) bool { return c.State == "Running" })
	require.Equal(t, before.LastExit, after.LastExit, "it survives a move and a restart of the agent")
	_, stderr, code := m.drover(t, "fra", "pod", "exec", "busy", "-c", "greedy", "--", "python3", "-Sc", "open('/again', 'w')")
	require.Contains(t, []int{0, 137}, code, stderr) // the container may end before the command
	after = m.awaitGreedy(t, api.Container.BacksOff)
	require.Equal(t, 20*time.Second, after.NextRestart.Sub(after.LastExit.At), "the back-off continues from 10 s")
}

// awaitOutput repeats a command until its output matches.
func (m *mesh) awaitOutput(t *testing.T, site, pattern string, args ...string) {
	t.Helper()
	eventually(t, pattern, func() error {
		if stdout, stderr, _ := m.drover(t, site, args...); !regexp.MustCompile(pattern).MatchString(stdout) {
			return fmt.Errorf("got %s%s", stdout, stderr)
		}
		return nil
	})
}

// awaitGreedy waits for a state of the container that runs out of memory.
func (m *mesh) awaitGreedy(t *testing.T, ok func(api.Container) bool) (greedy api.Container) {
	t.Helper()
	eventually(t, "the container greedy", func() error {
		p, err := m.clients["nyc"].GetPod(t.Context(), "busy")
		if err != nil {
			return err
		}
		if greedy = p.Containers[1]; !ok(greedy) {
			return fmt.Errorf("it is %+v", greedy)
		}
		return nil
	})
	return greedy
}

// requireUsage compares drover top, on another node, with what the container main of busyPod does.
func (m *mesh) requireUsage(t *testing.T) {
	t.Helper()
	type usage struct {
		Name                             string
		Used, Requests, Limits, Capacity api.Resources
		Containers                       []usage
		Store                            struct {
			Used int64 `json:"used_bytes"`
		}
	}
	var top struct{ Pods, Nodes []usage }
	measure := func(args ...string) {
		stdout, stderr, code := m.drover(t, "nyc", append([]string{"top", "-o", "json"}, args...)...)
		require.Zero(t, code, stderr)
		require.NoError(t, json.Unmarshal([]byte(stdout), &top))
	}
	eventually(t, "the pod's usage", func() error { // a busy machine may give it less CPU for a while
		measure("po", "busy")
		require.Len(t, top.Pods, 1)
		used := top.Pods[0].Containers[0].Used
		if used.CPUMilli < 50 || used.CPUMilli > 300 || used.MemoryBytes < 48<<20 || used.MemoryBytes > 80<<20 {
			return fmt.Errorf("it uses %+v", used)
		}
		return nil
	})
	main := top.Pods[0].Containers[0]
	require.Equal(t, api.Resources{CPUMilli: 100, MemoryBytes: 128 << 20}, main.Requests)
	require.Equal(t, api.Resources{CPUMilli: 200, MemoryBytes: 128 << 20}, main.Limits)
	eventually(t, "the nodes' usage", func() error { // the first call may not wait for the scan of the store
		measure("nodes")
		require.Len(t, top.Nodes, 3)
		ams := top.Nodes[0]
		if ams.Used.CPUMilli < 50 || ams.Used.MemoryBytes < 48<<20 || ams.Used.MemoryBytes > ams.Capacity.MemoryBytes || ams.Store.Used < 10<<20 {
			return fmt.Errorf("ams uses %+v", ams)
		}
		return nil
	})
}
