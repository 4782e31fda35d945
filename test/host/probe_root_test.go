//go:build root

package host

import (
	"fmt"
	"os"
	"regexp"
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

// mayChange returns the names in the last column of the table of values that a move changes.
func mayChange(t *testing.T) (names []string) {
	text, err := os.ReadFile("../../docs/limits.md")
	require.NoError(t, err)
	_, section, found := strings.Cut(string(text), "\n## Values that change\n")
	require.True(t, found)
	section, _, _ = strings.Cut(section, "\n## ")
	for _, cell := range regexp.MustCompile(`(?m)[^|]*\|$`).FindAllString(section, -1) {
		for _, name := range regexp.MustCompile("`([^`]+)`").FindAllStringSubmatch(cell, -1) {
			names = append(names, name[1])
		}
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
