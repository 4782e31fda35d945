//go:build root

package host

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
)

// twoRoots returns a pod whose containers count their starts in their roots and on a volume. Each exits when it finds /tmp/exit.
func twoRoots(name, annotations, probe string) string {
	const container = `image: nginx, volumeMounts: [{name: v, mountPath: /v}], command: [sh, -c,
    'rm -f /tmp/exit; printf r >>/starts; printf v >>/v/$0; until test -e /tmp/exit; do sleep 1; done'`
	return fmt.Sprintf(`{apiVersion: v1, kind: Pod, metadata: {name: %s, annotations: {%s}}, spec: {
  nodeName: fra, terminationGracePeriodSeconds: 0, volumes: [{name: v}],
  containers: [{name: a, %[3]s, a], %[4]s}, {name: b, %[3]s, b]}]}}`, name, annotations, container, probe)
}

// requireStarts waits for a start of a container of twoRoots, and checks how many starts its root has seen.
func (m *mesh) requireStarts(t *testing.T, pod, container string, all, onRoot int) {
	t.Helper()
	var got string
	eventually(t, "a start of "+container, func() error {
		var errs string
		got, errs, _ = m.drover(t, m.adminSite("ams"), "exec", pod, "-c", container, "--", "cat", "/v/"+container, "/starts")
		if strings.Count(got, "v") < all {
			return fmt.Errorf("got %s%s", got, errs)
		}
		return nil
	})
	require.Equal(t, strings.Repeat("v", all)+strings.Repeat("r", onRoot), got)
}

// touch creates a file in a container's root from its host, which also works during a move.
func (m *mesh) touch(t *testing.T, p api.Pod, container, path string) {
	t.Helper()
	m.inSite(t, p.Node, "touch /var/lib/drover/volumes/pods/"+p.UID+"."+container+"/rootfs"+path)
}

func TestOnlyItsOwnExitGivesAContainerAFreshRoot(t *testing.T) {
	m := begin(t)
	require.NoError(t, m.load(t.Context(), m.adminSite("fra"), "nginx", images["nginx"]))
	plain := m.run(t, "fra", []byte(twoRoots("plain", "", "")))
	m.requireStarts(t, "plain", "a", 1, 1)
	m.touch(t, plain, "a", "/tmp/exit")
	m.requireStarts(t, "plain", "a", 2, 2)
	m.do(t, "ams", "pod", "rm", "plain")

	m.applyAll(t, twoRoots("app", "", ""))
	m.requireStarts(t, "app", "a", 1, 1)
	m.requireStarts(t, "app", "b", 1, 1)
	m.touch(t, m.awaitSettled(t, "app"), "a", "/tmp/exit")
	m.requireStarts(t, "app", "a", 2, 1)

	for i, keeps := range []func(){
		func() { m.do(t, "ams", "pod", "stop", "app"); m.do(t, "ams", "pod", "start", "app") },
		func() { m.do(t, "ams", "migrate", "app", "--to", "nyc", "--restart") },
		func() {
			m.inSite(t, "nyc", "sync -f /var/lib/drover")
			m.crash(t, "nyc")
			m.boot(t, "nyc")
			m.awaitWhole(t)
		},
	} {
		keeps()
		m.requireStarts(t, "app", "a", 3+i, 2+i)
		m.requireStarts(t, "app", "b", 2+i, 2+i)
	}

	app := m.awaitSettled(t, "app")
	m.do(t, "ams", "exec", "app", "--", "sh", "-c", "head -c 4M /dev/urandom >/v/ballast")
	m.slow(t, "nyc", "fra", 8e6)
	_, err := m.migrate(t.Context(), t, "ams", "app", "fra", on("presync", api.StepStarted, func() { m.touch(t, app, "b", "/tmp/exit") }))
	t.Logf("the move during which b exits: %v", err) // it restarts at either end
	m.requireStarts(t, "app", "b", 5, 1)
	m.requireStarts(t, "app", "a", 5, 4)
}

// The move puts the pod's roots on images.
func TestStandbysAndCheckpointsKeepUpWithAFreshRoot(t *testing.T) {
	m := begin(t)
	require.NoError(t, m.load(t.Context(), m.adminSite("fra"), "nginx", images["nginx"]))
	m.applyAll(t, twoRoots("app", "drover.dev/failover: standby, drover.dev/standby-every: 3s, storage.drover.dev/file-identity: keep", ""))
	m.requireStarts(t, "app", "b", 1, 1)
	m.do(t, "ams", "exec", "app", "--", "sh", "-c", "printf r >>/starts; rm /usr/bin/head")
	m.do(t, "ams", "checkpoint", "create", "app", "--name", "used")
	defer m.do(t, "ams", "checkpoint", "rm", "used")
	m.do(t, "ams", "migrate", "app", "--to", "nyc")
	m.touch(t, m.awaitNewStandby(t, "app"), "a", "/tmp/exit")
	m.requireStarts(t, "app", "a", 2, 1)
	m.awaitNewStandby(t, "app")

	m.crash(t, "nyc")
	m.awaitListed(t, "app .*Running.* (ams|fra)")
	m.requireStarts(t, "app", "a", 2, 1)
	m.do(t, "ams", "exec", "app", "--", "ls", "/usr/bin/head")
	m.boot(t, "nyc")
	m.awaitWhole(t)
	m.do(t, "ams", "checkpoint", "restore", "used")
	m.requireStarts(t, "app", "a", 1, 2)
}

func TestAFailedProbeIsQuotedAndRenewsTheRoot(t *testing.T) {
	m, since := begin(t), time.Now()
	require.NoError(t, m.load(t.Context(), m.adminSite("fra"), "nginx", images["nginx"]))
	m.applyAll(t, "{apiVersion: v1, kind: Secret, metadata: {name: word}, stringData: {WORD: tulip}}",
		twoRoots("app", "", `envFrom: [{secretRef: {name: word}}], livenessProbe: {periodSeconds: 1, timeoutSeconds: 60, failureThreshold: 1,
    exec: {command: [sh, -c, 'test -e /sick || exit 0; printf "\033[31mno login\nwith $WORD\n" >&2; exit 3']}}`))
	defer m.do(t, "ams", "delete", "secret", "word")
	m.requireStarts(t, "app", "a", 1, 1)
	m.touch(t, m.awaitSettled(t, "app"), "a", "/sick")
	m.awaitEvents(t, m.adminSite("fra"), since, "Unhealthy app: container a failed its liveness probe: sh exited with code 3: no login with ***; stopping it")
	m.requireStarts(t, "app", "a", 2, 1)
}

func TestAnOOMKillRenewsTheRoot(t *testing.T) {
	m := begin(t)
	require.NoError(t, m.load(t.Context(), m.adminSite("fra"), "nginx", images["nginx"]))
	m.applyAll(t, strings.Replace(twoRoots("app", "", "resources: {limits: {memory: 32Mi}}"), "done'", "done; exec tail /dev/zero'", 1))
	m.requireStarts(t, "app", "a", 1, 1)
	m.touch(t, m.awaitSettled(t, "app"), "a", "/tmp/exit")
	m.awaitOutput(t, m.adminSite("ams"), "OOMKilled", "pod", "get", "app", "-o", "json")
	m.requireStarts(t, "app", "a", 2, 1)
}
