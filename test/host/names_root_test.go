//go:build root

package host

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
)

func TestNamesLeadToTheSameObjects(t *testing.T) {
	m := begin(t)
	s := m.script(t, "ams", []byte(`
apiVersion: v1
kind: Pod
metadata: {name: names}
spec:
  restartPolicy: Never
  terminationGracePeriodSeconds: 0
  volumes: [{name: disk, emptyDir: {}}]
  containers:
  - {name: first, image: python, command: [python3, -B, /scripts/names.py], volumeMounts: [{name: disk, mountPath: /disk}]}
  - {name: second, image: python, command: [python3, -B, /scripts/names.py, second], volumeMounts: [{name: disk, mountPath: /disk}]}
`))
	s.checkpoint()
	require.Empty(t, s.move("fra", api.MoveOptions{}).Warnings)
	s.move("ams", api.MoveOptions{Mode: "stop-copy"})
	s.finish()
}
