//go:build root

package host

import (
	"context"
	"fmt"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
)

// identityPod runs identity.py with a volume of each kind. The pod and its named volume have that name.
func identityPod(name, annotations string, pauses int) []byte {
	return fmt.Appendf(nil, `
apiVersion: v1
kind: Pod
metadata: {name: %s, annotations: {%s}}
spec:
  restartPolicy: Never
  terminationGracePeriodSeconds: 0
  volumes:
  - {name: disk, emptyDir: {}}
  - {name: other, emptyDir: {}}
  - {name: memory, emptyDir: {medium: Memory}}
  - {name: named, persistentVolumeClaim: {claimName: %[1]s}}
  containers:
  - name: main
    image: python
    command: [python3, -B, /scripts/identity.py, "%[3]d", %[1]s]
    volumeMounts:
    - {name: disk, mountPath: /disk}
    - {name: other, mountPath: /part, subPath: some/part}
    - {name: memory, mountPath: /memory}
    - {name: named, mountPath: /named}
`, name, annotations, pauses)
}

// runIdentity starts a pod of identityPod. When the test ends, it checks that removing the pod and its volume leaves no image.
func (m *mesh) runIdentity(t *testing.T, name, annotations string, pauses int) *script {
	t.Helper()
	t.Cleanup(func() {
		for site := range m.clients {
			eventually(t, site+" has no image mounted", func() error {
				out, err := m.Exec(context.Background(), site, "cat", "/proc/mounts").Output()
				if left := regexp.MustCompile(`/dev/loop\d{6} .*`).Find(out); left != nil {
					return fmt.Errorf("mounted: %s", left)
				}
				return err
			})
		}
	})
	s := m.script(t, "ams", identityPod(name, annotations, pauses))
	m.removeWithVolume(t, name, name)
	return s
}

// The second move finds the plain files that the pod has left, and the third the images.
func TestSQLiteKeepsWritingOverThreeMoves(t *testing.T) {
	m := begin(t)
	s := m.runIdentity(t, "sqlite", "", 3)
	first := s.move("fra", api.MoveOptions{Accept: "sqlite"}) // it opens no second connection
	s.move("ams", api.MoveOptions{Accept: "sqlite"})
	s.move("fra", api.MoveOptions{Accept: "sqlite", Mode: "stop-copy"})
	s.finish()
	require.Regexp(t, "python3 in container main has the SQLite database /.* device number changes.*accepted: sqlite", first.Warnings)
}

func TestAnAnnotatedPodKeepsAllInodeNumbers(t *testing.T) {
	m := begin(t)
	s := m.runIdentity(t, "files", "storage.drover.dev/file-identity: keep", 3)
	device := func(site string) string { return m.inSite(t, site, "stat -c %d /var/lib/drover/named/files/data") }
	born := device("ams")
	report := s.move("fra", api.MoveOptions{})
	require.Contains(t, string(report.Warnings), "the device number of volume/disk, volume/other, volume/named changes")
	s.move("ams", api.MoveOptions{})
	require.Equal(t, born, device("ams"), "the volume gets its device number wherever that is free")
	s.during(func() {
		saved, err := m.clients["ams"].CreateCheckpoint(t.Context(), "files", "")
		require.NoError(t, err)
		_, stderr, exit := m.drover(t, "ams", "checkpoint", "restore", saved.Name, "--to", "ams")
		require.Zero(t, exit, stderr)
		require.NoError(t, m.clients["ams"].RemoveCheckpoint(t.Context(), saved.Name))
	})
	s.finish()
	require.Equal(t, born, device("ams"))
}
