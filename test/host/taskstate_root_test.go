//go:build root

package host

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
)

// The scripts share a pod because that is faster. The checkpoint shows that a dump leaves the original unharmed, and the
// second move that a restored pod can be dumped like any other.
func TestSocketsTerminalsAndEventsAreKept(t *testing.T) {
	m := begin(t)
	s := m.script(t, "ams", []byte(`
apiVersion: v1
kind: Pod
metadata: {name: task-state}
spec:
  restartPolicy: Never
  terminationGracePeriodSeconds: 0
  containers:
  - name: sockets
    image: python
    command: [python3, -B, /scripts/socket_state.py]
    securityContext: {capabilities: {add: [NET_RAW, NET_ADMIN]}}
  - {name: terminals, image: python, command: [python3, -B, /scripts/terminals.py]}
  - {name: events, image: python, command: [python3, -B, /scripts/events.py]}
  - {name: interrupts, image: python, command: [python3, -B, /scripts/interrupts.py]}
`))
	s.checkpoint()
	report := s.move("fra", api.MoveOptions{})
	s.move("ams", api.MoveOptions{Mode: "stop-copy"})
	s.finish()
	warnings, shown := string(report.Warnings), m.do(t, "ams", "migration", "get", report.ID)
	for _, want := range []string{"unread inotify events", "MSG_ERRQUEUE"} {
		require.Contains(t, warnings, want)
	}
	for _, want := range []string{"RLIMIT_CPU", "timer on a CPU-time clock"} {
		require.NotContains(t, warnings, want)
		require.Regexp(t, `\nNote: .*`+want, shown)
	}
	require.NotContains(t, warnings, "can't keep")
}
