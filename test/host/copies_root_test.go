//go:build root

package host

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/test/lab"
)

// removeCopies removes what a test's failovers have left.
func (m *mesh) removeCopies(t *testing.T) {
	t.Helper()
	ctx := context.WithoutCancel(t.Context())
	eventually(t, "removing the copies", func() error {
		all, err := m.clients["ams"].ListCopies(ctx)
		for _, c := range all {
			err = errors.Join(err, m.clients["ams"].RemoveCopy(ctx, c.Name))
		}
		return err
	})
}

// keeper is a pod that has the volume of its name at /v. It ignores SIGTERM.
func keeper(name, node, annotations, spec, script string) string {
	return fmt.Sprintf(`{apiVersion: v1, kind: Pod, metadata: {name: %s, annotations: {%s}}, spec: {nodeName: %s, %s,
  containers: [{name: main, image: nginx, command: [sh, -c, %q], volumeMounts: [{name: v, mountPath: /v}]}],
  volumes: [{name: v, persistentVolumeClaim: {claimName: %[1]s}}]}}`, name, annotations, node, spec, script)
}

const (
	standbyOnNYC = "drover.dev/failover: standby, drover.dev/standby-to: nyc, standby.drover.dev/owner-wait: 0s, drover.dev/standby-every: "
	noGrace      = "terminationGracePeriodSeconds: 0"
	sleeps       = "exec sleep 1d"
)

func TestTheOldHostsFilesOutliveAFailover(t *testing.T) {
	m := ownLab(t, lab.Options{Name: leftName})
	require.NoError(t, m.load(t.Context(), "fra", "nginx", images["nginx"]))
	m.run(t, "fra", []byte(keeper("db", "fra", standbyOnNYC+"1h, storage.drover.dev/file-identity: keep", noGrace, sleeps)))
	m.run(t, "fra", []byte(keeper("idle", "fra", standbyOnNYC+"1h", noGrace, sleeps)))
	m.awaitOutput(t, "fra", `(?s)"taken".*"taken"`, "pod", "ls", "-o", "json")
	m.do(t, "fra", "pod", "exec", "db", "--", "sh", "-c", "echo paid >/v/log; echo own >/log; sync /v/log /log /v /")
	m.crash(t, "fra")
	m.awaitListed(t, "db .*Running.* nyc", "idle .*Running.* nyc")
	m.do(t, "ams", "pod", "rm", "db")

	m.boot(t, "fra")
	m.awaitOutput(t, "ams", `Copies: +2 with files`, "status") // those of idle are empty
	m.awaitOutput(t, "ams", `files-\d+-db +fra +\d.*\nleft-\d+-db +fra +\d`, "volume", "ls")
	list := m.do(t, "ams", "volume", "ls")
	t.Log(list, m.do(t, "ams", "events"))
	for kind, file := range map[string][2]string{"left": {"/v/log", "paid\n"}, "files": {"/v/root/main/log", "own\n"}} {
		name := regexp.MustCompile(kind + `-\d+-db`).FindString(list)
		require.Contains(t, m.do(t, "ams", "volume", "get", name), "before a failover")
		m.do(t, "ams", "volume", "recover", name, kind)
		m.run(t, "fra", []byte(keeper(kind, "fra", "", noGrace, sleeps)))
		require.Equal(t, file[1], m.do(t, "ams", "pod", "exec", kind, "--", "cat", file[0]))
	}
	require.NotContains(t, m.do(t, "ams", "status"), "Copies")
	m.do(t, "ams", "migrate", "idle", "--to", "fra")
	require.Empty(t, m.inSite(t, "fra", "ls /var/lib/drover/copies"))
}

// When the host dies, one pod is in its grace period, one's new version never starts, one is being deleted, one is stopped, and one has
// no policy but a standby.
func TestVolumesOutliveAHostThatIsLostDuringAnUpdate(t *testing.T) {
	const policy, first = standbyOnNYC + "5s", "echo paid >/v/log; " + sleeps
	all := []string{"ending", "broken", "deleted", "stopped", "manual"}
	m := ownLab(t, lab.Options{Name: updateName})
	for _, site := range []string{"fra", "nyc"} {
		require.NoError(t, m.load(t.Context(), site, "nginx", images["nginx"]))
	}
	m.applyAll(t, keeper("ending", "fra", policy, "terminationGracePeriodSeconds: 600", first), keeper("broken", "fra", policy, noGrace, first))
	m.applyAll(t, keeper("deleted", "fra", policy, "terminationGracePeriodSeconds: 600", first))
	m.run(t, "fra", []byte(keeper("stopped", "fra", policy, noGrace, first)))
	m.run(t, "fra", []byte(keeper("manual", "fra", "", noGrace, first)))
	m.do(t, "ams", "pod", "replicate", "manual", "--to", "nyc", "--every", "5s")
	for _, name := range all {
		m.awaitListed(t, name+" .*Running")
		m.awaitNewStandby(t, name)
	}
	m.applyAll(t, keeper("ending", "fra", policy, noGrace, sleeps), keeper("broken", "fra", policy, noGrace, "exit 1"))
	m.do(t, "ams", "pod", "stop", "stopped")
	deleting := m.Exec(t.Context(), "ams", "drover", "pod", "rm", "deleted")
	require.NoError(t, deleting.Start())
	t.Cleanup(func() { _ = deleting.Wait() })
	m.awaitListed(t, "ending .*Terminating", "broken .*CrashLoopBackOff", "deleted .*Terminating")
	m.crash(t, "fra")
	m.awaitOutput(t, "ams", "deleted.*without its node", "events")
	m.applyAll(t, keeper("deleted", "nyc", policy, noGrace, sleeps))

	m.awaitListed(t, "ending .*Running.* nyc", "broken .* nyc", "deleted .*Running.* nyc")
	m.applyAll(t, keeper("broken", "fra", policy, noGrace, sleeps))
	m.awaitOutput(t, "ams", "FailedOver.*ending.*lost: what it wrote after", "events")
	_, stderr, _ := m.drover(t, "ams", "node", "rm", "fra")
	require.Contains(t, stderr, "nyc has a standby of pod manual")
	_, usage, _ := m.drover(t, "ams", "node", "rm", "fra", "--use-standbys")
	require.Contains(t, usage, "--use-standbys needs --delete-pods")
	stdout, warning, exit := m.drover(t, "ams", "node", "rm", "fra", "--delete-pods", "--use-standbys")
	require.Zero(t, exit, warning)
	require.Contains(t, warning, "keep fra off")
	t.Log(stderr, stdout, warning)
	m.do(t, "ams", "pod", "rm", "stopped") // before it has resumed
	m.run(t, "nyc", []byte(keeper("stopped", "nyc", "", noGrace, sleeps)))
	for _, name := range all {
		m.awaitListed(t, name+" .*Running.* nyc")
		m.awaitOutput(t, "ams", "^paid\n$", "pod", "exec", name, "--", "cat", "/v/log")
	}
}
