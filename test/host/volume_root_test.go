//go:build root

package host

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/test/workload"
)

// hoarder has a named volume. One container writes a file of it through a mapping all the time; the other has made the rest, and holds one
// open that it has deleted. The mapped file is small, because each round sends it again, and a slow machine takes more rounds.
const hoarder = `
apiVersion: v1
kind: Pod
metadata: {name: hoarder}
spec:
  terminationGracePeriodSeconds: 1
  volumes:
  - {name: data, persistentVolumeClaim: {claimName: hoard}}
  containers:
  - name: mapper
    image: memtouch
    command: [/memtouch, -memory, "262144", -rate, "500", -in, /data/mapped]
    volumeMounts: [{name: data, mountPath: /data}]
  - name: holder
    image: nginx
    command:
    - sh
    - -ec
    - |
      cd /data
      mkdir below
      head -c 1M /dev/urandom > plain
      ln plain below/alias
      head -c 32M /dev/urandom > table
      cp table table.copy
      truncate -s 1G sparse
      echo end >> sparse
      head -c 100K /dev/urandom > deleted
      exec 3< deleted
      rm deleted
      touch ready
      exec sleep 1d
    volumeMounts: [{name: data, mountPath: /data}]
`

// lookAtHoard tells what the holder has, and fails if a link or a hole is none any more.
const lookAtHoard = `cd /data
	test plain -ef below/alias
	test $(du -k sparse | cut -f1) -lt 1024
	stat -c '%n %s %h %a %y' plain sparse
	tail -c 1M sparse | sha256sum plain table table.copy /proc/1/fd/3 -
	ls -AR`

func TestNamedVolumeMovesWithItsPod(t *testing.T) {
	m := begin(t)
	image, err := workload.ProgramImage(t.Context(), t.TempDir(), "memtouch")
	require.NoError(t, err)
	require.NoError(t, m.load(t.Context(), "ams", "memtouch", image))
	require.NoError(t, m.load(t.Context(), "ams", "nginx", images["nginx"]))
	pod := m.run(t, "ams", []byte(hoarder))
	m.removeWithVolume(t, "hoarder", "hoard")
	mapper := m.dialMemtouch(t, pod, 7001)
	in := func(script string) string {
		return m.do(t, "ams", "pod", "exec", "hoarder", "-c", "holder", "--", "sh", "-ec", script)
	}
	in("until test -e /data/ready; do sleep 0.1; done")
	most := map[string]int64{"fra": 64 << 20, "ams": 32 << 20} // the table crosses once, and not back
	for _, to := range []string{"fra", "ams"} {
		in(fmt.Sprintf("echo on the way to %s >> /data/below/alias", to)) // what ams has kept is stale on the way back
		before := in(lookAtHoard)
		report, err := m.migrate(t.Context(), t, "ams", "hoarder", to)
		require.NoError(t, err)
		require.Less(t, report.FilesBytes, most[to], "to %s", to)
		require.Equal(t, to, m.awaitSettled(t, "hoarder").Node)
		require.Equal(t, before, in(lookAtHoard), "at %s", to)
		requirePages(t, mapper, 64, "the mapped file at "+to)
	}
}

// removeWithVolume removes a pod when the test ends, and its named volume, which outlives it.
func (m *mesh) removeWithVolume(t *testing.T, pod, volume string) {
	t.Cleanup(func() {
		m.awaitSettled(t, pod)
		require.NoError(t, m.clients["ams"].RemovePod(context.Background(), pod))
		eventually(t, "removing the volume", func() error { return m.clients["ams"].RemoveVolume(context.Background(), volume) })
	})
}
