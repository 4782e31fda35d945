//go:build root

package host

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
)

// probePod runs the probe as a root with extra capabilities, and as an ordinary user.
const probePod = `
apiVersion: v1
kind: Pod
metadata: {name: probe}
spec:
  restartPolicy: Never
  terminationGracePeriodSeconds: 0
  securityContext:
    sysctls: [{name: kernel.msgmax, value: "20000"}, {name: net.ipv4.tcp_keepalive_time, value: "77"}]
  containers:
  - name: root
    image: python
    command: [python3, -B, /scripts/probe.py]
    env: [{name: MAY_CHANGE, value: %[1]q}]
    securityContext:
      capabilities: {add: [SYS_ADMIN, SYS_NICE, IPC_LOCK]}
      seccompProfile: {type: Unconfined}
  - name: user
    image: python
    command: [python3, -B, /scripts/probe.py]
    env: [{name: MAY_CHANGE, value: %[1]q}]
    securityContext: {runAsUser: 1000, runAsGroup: 2000}
`

// mayChange returns the names of the values that a move changes. Each group of them must be a row in the manual.
func mayChange(t *testing.T) (names []string) {
	manual, err := os.ReadFile("../../docs/reference/limits.md")
	require.NoError(t, err)
	list, err := os.ReadFile("testdata/may-change.txt")
	require.NoError(t, err)
	for _, group := range strings.Split(string(list), "\n\n# ")[1:] {
		row, patterns, _ := strings.Cut(group, "\n")
		require.Contains(t, string(manual), "\n| "+row+" | ")
		names = append(names, strings.Fields(patterns)...)
	}
	return names
}

func TestAMoveChangesOnlyTheDocumentedValues(t *testing.T) {
	m := begin(t)
	s := m.script(t, "ams", fmt.Appendf(nil, probePod, strings.Join(mayChange(t), " ")))
	s.during(func() {})
	s.move("fra", api.MoveOptions{})
	s.move("nyc", api.MoveOptions{Mode: "stop-copy"})
	s.finish()
}
