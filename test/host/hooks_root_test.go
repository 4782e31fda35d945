//go:build root

package host

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
)

// hooksPod notes each step of its life in one file. Its main container exits when /notes/done exists.
const hooksPod = `
apiVersion: v1
kind: Pod
metadata: {name: sidecars}
spec:
  restartPolicy: Never
  terminationGracePeriodSeconds: 120
  volumes: [{name: notes, emptyDir: {}}]
  initContainers:
  - name: proxy
    image: python
    workingDir: /notes
    volumeMounts: [{name: notes, mountPath: /notes}]
    restartPolicy: Always
    command: &program
    - python3
    - -Suc
    - |
      import os, signal, sys, time
      name = sys.argv[1]
      note = lambda what: open('log', 'a').write(name + ':' + what + ' ')
      def stop(*_):
          note('term')
          print(open('log').read())
          sys.exit(7)
      signal.signal(signal.SIGTERM, stop)
      if name == 'main': note('start')
      while name != 'main' or not os.path.exists('done'): time.sleep(0.05)
    args: [proxy]
    lifecycle: {postStart: {exec: {command: [python3, -Sc, "open('log', 'a').write('postStart ')"]}}}
    startupProbe: {exec: {command: [python3, -Sc, "open('log', 'a').write('probe ')"]}, timeoutSeconds: 120}
  containers:
  - name: main
    image: python
    workingDir: /notes
    volumeMounts: [{name: notes, mountPath: /notes}]
    command: *program
    args: [main]
    lifecycle: {preStop: {exec: {command: [python3, -Sc, "open('log', 'a').write('preStop ')"]}}}
`

func TestSidecarsAndHooksKeepTheirOrderAcrossAMove(t *testing.T) {
	m := begin(t)
	m.loadPython(t)
	drover := func(args ...string) string {
		stdout, stderr, exit := m.drover(t, "ams", args...)
		require.Zero(t, exit, stderr)
		return stdout
	}
	await := func(name string, phase api.PodPhase) {
		eventually(t, name+" is "+string(phase), func() error {
			p, err := m.clients["ams"].GetPod(t.Context(), name)
			if err != nil || p.Summary() != string(phase) || phase == api.PodRunning && !p.Containers[0].Ready {
				return errors.Join(err, fmt.Errorf("%s: %s", p.Summary(), p.Reason))
			}
			return nil
		})
	}
	m.run(t, "ams", []byte(hooksPod))
	m.run(t, "ams", []byte(`
apiVersion: v1
kind: Pod
metadata: {name: broken}
spec:
  restartPolicy: Never
  terminationGracePeriodSeconds: 0
  containers:
  - {name: main, image: python, command: [python3, -Sc, "import signal; signal.pause()"], lifecycle: {postStart: {exec: {command: [absent]}}}}
`))
	await("broken", api.PodFailed)
	require.Contains(t, drover("pod", "describe", "broken"), "FailedPostStartHook")
	drover("pod", "rm", "broken")

	await("sidecars", api.PodRunning)
	drover("migrate", "sidecars", "--to", "fra")
	await("sidecars", api.PodRunning)
	require.Regexp(t, `sidecars .*2/2`, drover("pod", "ls"))
	drover("pod", "stop", "sidecars")
	const life = "postStart probe main:start preStop main:term proxy:term"
	require.Equal(t, life, strings.TrimSpace(drover("pod", "logs", "sidecars", "-c", "proxy")))

	// The pod succeeds with its main container, although the sidecar then exits with an error.
	drover("pod", "start", "sidecars")
	drover("pod", "exec", "sidecars", "-c", "proxy", "--", "python3", "-Sc", "open('done', 'w')")
	await("sidecars", api.PodSucceeded)
	require.Contains(t, drover("pod", "logs", "sidecars", "-c", "proxy"), life+" postStart probe main:start proxy:term")
	drover("pod", "rm", "sidecars")
}
