package supervisor

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/pod"
)

func TestSidecarsAndHooksOrderTheStart(t *testing.T) {
	m, err := pod.ParseManifest([]byte(`
apiVersion: v1
kind: Pod
metadata: {name: four}
spec:
  restartPolicy: Never
  initContainers: [{name: first, image: a, restartPolicy: Always}, {name: second, image: a}]
  containers: [{name: web, image: a, lifecycle: {postStart: {sleep: {seconds: 1}}}}, {name: app, image: a}]
`))
	require.NoError(t, err)
	for states, want := range map[string]struct { // also H: in its hook, and P: before its startup probe has passed
		start, reason         string
		begun, done, finished bool
	}{
		"CCCC": {start: "first"},
		"HCCC": {begun: true},
		"PCCC": {begun: true},
		"0CCC": {start: "first", begun: true},
		"RCCC": {start: "second"},
		"R0CC": {start: "web"},
		"R0HC": {begun: true},
		"R0PC": {start: "app"},
		"R0FC": {start: "app"},
		"F0R0": {start: "first", begun: true},
		"R000": {begun: true, done: true},
		"F000": {begun: true, done: true, finished: true},
		"RFCC": {begun: true, done: true},
		"FFCC": {begun: true, done: true, finished: true, reason: "init container second exited with code 3"},
	} {
		status := at(strings.NewReplacer("H", "R", "P", "R").Replace(states))
		status.Containers[0].Sidecar = true
		for i, letter := range states {
			status.Containers[i].Startup = map[rune]string{'H': pod.StartupHook, 'P': pod.StartupPending}[letter]
		}
		got := want
		got.start = strings.Join(due(m, status, func(pod.ContainerStatus) bool { return true }), " ")
		got.begun, got.done = allStarted(m, status), WorkDone(m, status)
		got.finished, got.reason = Finished(m, status)
		require.Equal(t, want, got, states)
	}
}
