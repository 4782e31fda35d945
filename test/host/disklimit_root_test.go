//go:build root

package host

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func limitedPod(name, sizeLimit string) string {
	return fmt.Sprintf(`{apiVersion: v1, kind: Pod, metadata: {name: %s}, spec: {
  nodeName: fra, terminationGracePeriodSeconds: 0, volumes: [{name: v, emptyDir: {sizeLimit: %s}}],
  containers: [{name: main, image: nginx, command: [sleep, 1d], volumeMounts: [{name: v, mountPath: /v}],
    resources: {limits: {ephemeral-storage: 16Mi}}}]}}`, name, sizeLimit)
}

func TestAPodOverADiskLimitStopsAndKeepsItsFiles(t *testing.T) {
	m, since := begin(t), time.Now()
	require.NoError(t, m.load(t.Context(), m.adminSite("fra"), "nginx", images["nginx"]))
	m.applyAll(t, limitedPod("app", "1Mi"))
	m.awaitListed(t, "app .*Running")
	app, witness := m.awaitSettled(t, "app"), m.run(t, "fra", []byte(limitedPod("witness", "1Mi")))
	defer m.do(t, "ams", "pod", "rm", "app")
	defer m.do(t, "ams", "pod", "rm", "witness")
	grow := func(pod, path, size string) {
		m.do(t, "ams", "exec", pod, "--", "dd", "if=/dev/urandom", "count=1", "iflag=fullblock", "bs="+size, "of="+path)
	}
	awaitStop := func(pod, why string) { m.awaitOutput(t, m.adminSite("ams"), "(?s)Stopped.*"+why, "pod", "get", pod) }

	grow("app", "/v/a", "2M")
	awaitStop("app", "volume v used 2.0 MiB of disk, more than its sizeLimit of 1.0 MiB")
	m.awaitEvents(t, m.adminSite("fra"), since, "DiskLimitExceeded app: stopping it: volume v")
	start := func() { m.awaitOutput(t, m.adminSite("ams"), "app", "pod", "start", "app") } // refused until the stop has ended
	start()

	// The stop of the witness needs no quorum, and shows that a scan has spared the other pod.
	m.cutOff(t, "fra")
	m.inSite(t, "fra", "fallocate -l 17M /var/lib/drover/volumes/pods/"+witness.UID+".main/rootfs/a")
	eventually(t, "the witness stops", func() error {
		if len(m.copies(t, witness.UID)) > 0 {
			return errors.New("it has processes")
		}
		return nil
	})
	m.heal(t)
	m.awaitWhole(t)
	awaitStop("witness", "container main used 17.. MiB")
	grow("app", "/v/b", "2M")
	awaitStop("app", "volume v used 4.0 MiB")

	m.applyAll(t, limitedPod("app", "8Mi"))
	start()
	m.do(t, "ams", "migrate", "app", "--to", "nyc")
	require.Equal(t, app.UID, m.awaitSettled(t, "app").UID)
	require.Equal(t, "a\nb\n", m.do(t, "ams", "exec", "app", "--", "ls", "/v"))
	grow("app", "/v/c", "3M")
	grow("app", "/a", "14M")
	awaitStop("app", "the pod used .* ephemeral-storage limit of 16.0 MiB")
}
