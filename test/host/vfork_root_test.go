//go:build root

package host

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// starter is a shell that waits for the child of a vfork for a quarter of its time.
const starter = `
apiVersion: v1
kind: Pod
metadata: {name: starter}
spec:
  terminationGracePeriodSeconds: 1
  containers:
  - {name: main, image: nginx, command: [sh, -c, "while :; do uname > /dev/null; done"], resources: {limits: {cpu: 200m}}}
`

func TestPodThatStartsProgramsAllTheTimeMoves(t *testing.T) {
	m := begin(t)
	require.NoError(t, m.load(t.Context(), "ams", "nginx", images["nginx"]))
	m.run(t, "ams", []byte(starter))
	for _, to := range []string{"fra", "ams", "fra", "ams"} {
		_, err := m.migrate(t.Context(), t, "ams", "starter", to)
		require.NoError(t, err)
		m.awaitSettled(t, "starter")
	}
}
