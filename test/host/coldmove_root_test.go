//go:build root

package host

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
)

// scribe appends a line to each kind of directory when it starts, prints how many lines they have, and then runs a script.
func scribe(name, annotations, restart, script string) []byte {
	return fmt.Appendf(nil, `
apiVersion: v1
kind: Pod
metadata: {name: %s, annotations: {%s}}
spec:
  restartPolicy: %s
  terminationGracePeriodSeconds: 1
  volumes:
  - {name: data, persistentVolumeClaim: {claimName: %[1]s}}
  - {name: scratch, emptyDir: {}}
  containers:
  - name: main
    image: nginx
    imagePullPolicy: Never
    command: [sh, -ec, 'echo | tee -a /runs /scratch/runs >> /data/runs; cat /runs /scratch/runs /data/runs | wc -l; %[4]s']
    volumeMounts: [{name: data, mountPath: /data}, {name: scratch, mountPath: /scratch}]
`, name, annotations, restart, script)
}

func (m *mesh) awaitPhaseAndLog(t *testing.T, name string, phase api.PodPhase, want string) (p api.Pod) {
	t.Helper()
	eventually(t, "the output of "+name, func() (err error) {
		if p, err = m.clients["nyc"].GetPod(t.Context(), name); err != nil || p.Phase != phase {
			return fmt.Errorf("it is %s: %s: %w", p.Phase, p.Reason, err)
		}
		if got, stderr, _ := m.drover(t, m.adminSite("nyc"), "logs", name); got != want {
			return fmt.Errorf("got %q, want %q: %s", got, want, stderr)
		}
		return nil
	})
	return p
}

// Each end is killed once while the files cross. The mesh's footprints show that no partial copy stays.
func TestDrainTakesStoppedPodsAndVolumes(t *testing.T) {
	m := begin(t)
	m.opened(t, "ams")
	t.Cleanup(func() {
		for _, name := range []string{"stopped", "failed", "gone"} { // what stays fails the check of the footprints
			_ = m.clients["nyc"].RemovePod(context.Background(), name)
			_ = m.clients["nyc"].RemoveVolume(context.Background(), name)
		}
	})
	require.NoError(t, m.load(t.Context(), "ams", "nginx", images["nginx"]))
	m.run(t, "ams", scribe("failed", "", "Never", "exit 7"))
	m.run(t, "ams", scribe("gone", "", "Never", "true"))
	exit := m.awaitPhaseAndLog(t, "failed", api.PodFailed, "3\n").Containers[0].LastExit
	m.awaitPhaseAndLog(t, "gone", api.PodSucceeded, "3\n")
	m.do(t, "nyc", "pod", "rm", "gone")
	t.Log(m.do(t, "nyc", "node", "drain", "ams", "--to", "fra"))
	m.do(t, "nyc", "node", "uncordon", "ams")

	const table = `cd /data; test -e sum || { head -c 32M /dev/urandom > table; sha256sum table > sum; }; sha256sum -c sum; exec sleep 1d`
	before := m.run(t, "ams", scribe("stopped", "drover.dev/failover: standby, drover.dev/standby-to: nyc, storage.drover.dev/file-identity: keep", "Always", table))
	m.awaitPhaseAndLog(t, "stopped", api.PodRunning, "3\ntable: OK\n")
	inode := func() string {
		return m.do(t, "nyc", "pod", "exec", "stopped", "--", "stat", "-c", "%i", "/data/table")
	}
	inodeBefore := inode()
	m.do(t, "nyc", "pod", "stop", "stopped")

	m.slow(t, "ams", "fra", 10_000_000)
	for _, victim := range []string{"fra", "ams"} {
		drain := m.Exec(t.Context(), m.adminSite("nyc"), "drover", "node", "drain", "ams", "--to", "fra")
		require.NoError(t, drain.Start())
		// Before the first acknowledgement, the source would just send the stream again to a restarted target.
		m.inSite(t, "fra", "until du -t 5M /var/lib/drover/named/stopped/data/table | grep -q table; do sleep 0.1; done")
		m.kill(t, victim)
		require.Error(t, drain.Wait(), "after killing %s", victim)
		m.awaitWhole(t)
		require.True(t, waitFor(func() bool { return m.inSite(t, "fra", "ls /var/lib/drover/named") == "failed\ngone" }), "the partial copy is removed")
		require.Equal(t, "ams", m.awaitPhaseAndLog(t, "stopped", api.PodStopped, "3\ntable: OK\n").Node)
	}
	m.healLinks(t)
	t.Log(m.do(t, "nyc", "node", "drain", "ams", "--to", "fra"))

	m.kill(t, "fra") // a new agent must not take the failed pod for one that a reboot has ended
	m.awaitWhole(t)
	require.Equal(t, "fra", m.awaitPhaseAndLog(t, "stopped", api.PodStopped, "3\ntable: OK\n").Node)
	m.do(t, "nyc", "pod", "start", "stopped")
	require.Equal(t, before.Address, m.awaitPhaseAndLog(t, "stopped", api.PodRunning, "3\ntable: OK\n6\ntable: OK\n").Address)
	require.Equal(t, inodeBefore, inode())
	require.NoError(t, m.load(t.Context(), "fra", "nginx", images["nginx"])) // a move brings the layers, but not the name
	m.run(t, "fra", scribe("gone", "", "Never", "true"))
	m.awaitPhaseAndLog(t, "gone", api.PodSucceeded, "4\n")
	failed := m.awaitPhaseAndLog(t, "failed", api.PodFailed, "3\n")
	require.Equal(t, "fra", failed.Node)
	require.Equal(t, exit, failed.Containers[0].LastExit)

	t.Log(m.do(t, "nyc", "node", "undrain", "ams", "--return"))
	require.Equal(t, "ams", m.awaitSettled(t, "stopped").Node, "it moves live after a cold move")
}
