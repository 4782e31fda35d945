//go:build root

package host

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/test/lab"
)

const sharedClaim = `{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: db}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}`

// bookkeeper counts in its memory, in a mapped file and in a log, under a lock. It exits if those disagree. It also keeps a file open
// by a name that is gone, for which CRIU makes a link.
const bookkeeper = `
apiVersion: v1
kind: Pod
metadata: {name: %s, annotations: {%s}}
spec:
  nodeName: ams
  restartPolicy: Never
  terminationGracePeriodSeconds: 0
  volumes: [{name: v, persistentVolumeClaim: {claimName: db}}]
  containers:
  - name: main
    image: python
    workingDir: /v
    volumeMounts: [{name: v, mountPath: /v}]
    command:
    - python3
    - -Sc
    - |
      import fcntl, mmap, os, time
      me = '%[1]s'
      def mapped(name):
          f = os.open(name, os.O_RDWR | os.O_CREAT)
          os.ftruncate(f, 8)
          return memoryview(mmap.mmap(f, 8)).cast('Q')
      own, total, log = mapped(me), mapped('total'), open('log', 'ab', 0)
      os.mkdir(me + '.d')
      renamed = open(me + '.d/old', 'wb', 0)
      os.link(me + '.d/old', me + '.new')
      os.unlink(me + '.d/old')
      for count in range(10**6):
          fcntl.flock(log, fcntl.LOCK_EX)
          assert (own[0], os.path.getsize(me + '.new'), os.path.getsize('log')) == (count, count, total[0])
          own[0], total[0] = count + 1, total[0] + 1
          time.sleep(0.002)
          log.write(b'x'), renamed.write(b'x')
          fcntl.flock(log, fcntl.LOCK_UN)
          count %% 20 or os.write(1, b'.\n')
          time.sleep(0.002)
`

func claimReader(script string) string {
	return fmt.Sprintf(`terminationGracePeriodSeconds: 0, volumes: [{name: v, persistentVolumeClaim: {claimName: db, readOnly: true}}],
  containers: [{name: main, image: nginx, command: [sh, -c, %q], volumeMounts: [{name: v, mountPath: /v}]}]`, script)
}

// bookkeepers starts the pods a and b on one claim. requireOn checks that both count on a node, and that no other has the volume.
func (m *mesh) bookkeepers(t *testing.T, annotationsOfB string) (requireOn func(node string)) {
	t.Helper()
	m.loadPython(t)
	t.Cleanup(func() {
		m.inSite(t, m.adminSite("ams"), "drover delete pod a && drover delete pod b && drover delete pvc db")
		eventually(t, "removing the volume", func() error { return m.clients["ams"].RemoveVolume(context.Background(), "db") })
	})
	m.applyAll(t, sharedClaim, fmt.Sprintf(bookkeeper, "a", ""))
	m.awaitListed(t, "a .*Running")
	m.applyAll(t, fmt.Sprintf(bookkeeper, "b", annotationsOfB))
	m.awaitListed(t, "b .*Running")
	requireOn = func(node string) {
		t.Helper()
		m.awaitNoMove(t)
		for _, pod := range []string{"a", "b"} {
			before := m.do(t, "ams", "logs", pod)
			require.Empty(t, strings.Trim(before, ".\n"), pod)
			require.Equal(t, node, m.awaitSettled(t, pod).Node, pod)
			require.True(t, waitFor(func() bool { return strings.HasPrefix(m.do(t, "ams", "logs", pod), before+".\n.\n") }), "%s does not count", pod)
		}
		for site := range m.clients {
			require.True(t, waitFor(func() bool {
				return strings.Contains(m.inSite(t, site, "ls /var/lib/drover/named"), "db") == (site == node)
			}), site)
		}
	}
	requireOn("ams")
	return requireOn
}

func TestPodsThatShareAClaimMoveTogether(t *testing.T) {
	m := begin(t)
	requireOn := m.bookkeepers(t, "storage.drover.dev/file-identity: keep")
	require.NoError(t, m.load(t.Context(), "ams", "nginx", images["nginx"]))
	m.applyAll(t, `{apiVersion: batch/v1, kind: Job, metadata: {name: backup}, spec: {template: {spec: {restartPolicy: Never, `+claimReader("test -s /v/log")+`}}}}`,
		`{apiVersion: v1, kind: Pod, metadata: {name: tool}, spec: {`+claimReader("ls -i /v/log; "+sleeps)+`}}`)
	defer m.do(t, "ams", "delete", "job", "backup")
	defer m.do(t, "ams", "delete", "pod", "tool")
	m.awaitOutput(t, "ams", "Succeeded", "get", "job", "backup")
	m.awaitOutput(t, "ams", "/v/log", "logs", "tool")
	inode := m.do(t, "ams", "logs", "tool")
	m.do(t, "ams", "pod", "stop", "tool")
	require.Regexp(t, `db +ams +a,b,tool\n`, m.do(t, "ams", "volume", "ls"))
	m.refused(t, "pod b can write one of its volumes too", m.adminSite("ams"), "checkpoint", "create", "a")
	m.refused(t, "pod b uses volume db too", m.adminSite("ams"), "migrate", "a", "--to", "fra", "--restart")

	require.Contains(t, m.do(t, "nyc", "migrate", "b", "--to", "fra", "--dry-run"), "move with it: a")
	require.Contains(t, m.do(t, "nyc", "migrate", "b", "--to", "fra"), "move with it: a")
	requireOn("fra")
	m.refused(t, "drover migrate tool --restart --to fra", m.adminSite("ams"), "pod", "start", "tool")
	m.do(t, "ams", "migrate", "tool", "--restart", "--to", "fra")

	m.opened(t, "fra", "nyc")
	m.do(t, "ams", "node", "drain", "fra", "--to", "nyc")
	requireOn("nyc")
	m.do(t, "ams", "site", "drain", "nyc")
	requireOn("ams")
	m.do(t, "ams", "pod", "start", "tool")
	m.awaitOutput(t, "ams", inode+inode, "logs", "tool")

	m.do(t, "ams", "node", "uncordon", "fra")
	for _, move := range [][]string{{"fra", "stop-copy"}, {"ams", "post-copy"}} {
		require.Contains(t, m.do(t, "ams", "migrate", "a", "--to", move[0], "--mode", move[1]), "move with it: b, tool")
		requireOn(move[0])
	}
}

func TestPodsThatShareAClaimAreNeverSplit(t *testing.T) {
	m := begin(t)
	requireOn := m.bookkeepers(t, "")
	for _, pod := range []string{"a", "b"} { // one restore fails after the point of no return
		met := m.meet(t, "fra", "target.restore", func() {
			m.breakRestore(t, "fra", pod)
		})
		_, err := m.migrate(t.Context(), t, "ams", "a", "fra")
		require.ErrorContains(t, err, "a, b could not be restored")
		require.True(t, met())
		requireOn("ams")
	}

	for _, fault := range []struct{ site, point, to, ends string }{{"ams", "source.dumped", "fra", "ams"}, {"fra", "target.resume", "fra", "fra"}} {
		await := m.expect(t, fault.site, fault.point, func() { m.signal(t, unix.SIGKILL, fault.site) })
		move := m.Exec(t.Context(), m.adminSite("nyc"), "drover", "migrate", "a", "--to", fault.to)
		require.NoError(t, move.Start())
		await()
		m.heal(t)
		m.awaitWhole(t)
		requireOn(fault.ends)
		_ = move.Wait() // it may have lost its agent
	}
}

func TestTheVolumeForBackupsFollowsTheDatabase(t *testing.T) {
	m := begin(t)
	requireOn := m.bookkeepers(t, "")
	require.NoError(t, m.load(t.Context(), "ams", "nginx", images["nginx"]))
	backUp := func(name, script string) {
		m.applyAll(t, `{apiVersion: batch/v1, kind: Job, metadata: {name: `+name+`}, spec: {template: {spec: {restartPolicy: Never, `+strings.NewReplacer(
			"volumes: [", "volumes: [{name: b, persistentVolumeClaim: {claimName: backups}}, ", "Mounts: [", "Mounts: [{name: b, mountPath: /b}, ",
		).Replace(claimReader(script+" && cp /v/log /b/"+name))+`}}}}`)
		m.awaitOutput(t, "ams", "Succeeded", "get", "job", name)
	}
	backUp("first", "true")
	m.do(t, "ams", "migrate", "a", "--to", "fra")
	backUp("second", "test -s /b/first") // a finished pod holds it
	m.do(t, "ams", "delete", "job", "first")
	m.do(t, "ams", "delete", "job", "second")
	m.awaitOutput(t, "ams", `backups +fra +-`, "volume", "ls")
	m.awaitOutput(t, "ams", `db +fra +a,b\n`, "volume", "ls")
	m.do(t, "ams", "migrate", "a", "--to", "nyc")
	backUp("third", "test -s /b/second") // none does
	requireOn("nyc")
	m.do(t, "ams", "delete", "job", "third")
	m.awaitOutput(t, "ams", "backups", "volume", "rm", "backups")
}

func TestAPipeBetweenPodsRefusesTheirMove(t *testing.T) {
	m := begin(t)
	requireOn := m.bookkeepers(t, "")
	require.NoError(t, m.load(t.Context(), "ams", "nginx", images["nginx"]))
	m.do(t, "ams", "pod", "exec", "a", "--", "python3", "-Sc", "import os; os.mkfifo('/v/pipe')")
	for _, pod := range []string{"c", "d"} {
		m.applyAll(t, `{apiVersion: v1, kind: Pod, metadata: {name: `+pod+`}, spec: {`+claimReader("exec 3<>/v/pipe; echo open; "+sleeps)+`}}`)
		m.awaitOutput(t, "ams", "open", "logs", pod)
	}
	defer m.do(t, "ams", "delete", "pod", "c")
	defer m.do(t, "ams", "delete", "pod", "d")
	m.refused(t, "both have /v/pipe open", m.adminSite("ams"), "migrate", "a", "--to", "fra")
	requireOn("ams")
}

func TestAReaderFollowsTheFailoverOfItsClaim(t *testing.T) {
	m := ownLab(t, lab.Options{Name: readerName})
	require.NoError(t, m.load(t.Context(), "ams", "nginx", images["nginx"]))
	m.applyAll(t, sharedClaim, keeper("db", "fra", standbyOnNYC+"1s", noGrace, "echo paid >/v/orders; "+sleeps))
	m.awaitListed(t, "db .*Running.* fra")
	m.applyAll(t, `{apiVersion: apps/v1, kind: Deployment, metadata: {name: web}, spec: {selector: {matchLabels: {app: web}},
  template: {metadata: {labels: {app: web}}, spec: {`+claimReader("test -s /v/orders && "+sleeps)+`}}}}`)
	m.awaitListed(t, "web-.*Running.* fra")
	m.awaitNewStandby(t, "db")
	m.awaitNewStandby(t, "db")

	m.cutOff(t, "fra")
	m.awaitListed(t, "db .*Running.* nyc", "web-.*Running.* nyc")
	m.healLinks(t)
	require.True(t, waitFor(func() bool { return strings.Count(m.do(t, "ams", "pod", "ls"), "web-") == 1 }), "the old reader stays")
	m.awaitSettled(t, "db") // it is frozen for a standby every second
	pods, err := m.clients["ams"].ListPods(t.Context(), false)
	require.NoError(t, err)
	web := pods[1]
	require.Equal(t, api.PodRunning, web.Phase, web.Reason)
	require.Zero(t, web.Containers[0].Restarts)
	require.Equal(t, "paid\n", m.do(t, "ams", "pod", "exec", web.Name, "--", "cat", "/v/orders"))
}
