//go:build root

package host

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/test/lab"
)

// sleeper is a pod on fra whose init container runs a script.
func sleeper(name, annotations, script string) string {
	return fmt.Sprintf(`{apiVersion: v1, kind: Pod, metadata: {name: %s, annotations: {%s}}, spec: {nodeName: fra, terminationGracePeriodSeconds: 0,
  initContainers: [{name: first, image: nginx, command: [sh, -c, %q]}], containers: [{name: main, image: nginx, command: [sleep, 1d]}]}}`,
		name, annotations, script)
}

// applyAll applies manifests without waiting for their pods.
func (m *mesh) applyAll(t *testing.T, manifests ...string) {
	t.Helper()
	m.do(t, "ams", "apply", "-f", m.file(t, m.adminSite("ams"), "all.yaml", []byte(strings.Join(manifests, "\n---\n"))))
}

// awaitListed waits until pod ls has a line that begins with each pattern.
func (m *mesh) awaitListed(t *testing.T, patterns ...string) {
	t.Helper()
	for _, pattern := range patterns {
		m.awaitOutput(t, m.adminSite("ams"), "(?m)^"+pattern, "pod", "ls")
	}
}

// The names make the pods that never start come first.
func TestAnEndlessInitContainerBlocksOnlyItsPod(t *testing.T) {
	const endless, failsOver = "exec sleep 1d", "drover.dev/failover: restart"
	m := ownLab(t, lab.Options{Name: initName})
	require.NoError(t, m.load(t.Context(), "ams", "nginx", images["nginx"]))
	m.do(t, "ams", "node", "cordon", "nyc")
	m.applyAll(t, sleeper("a-changed", "", endless), sleeper("a-deleted", "", endless), sleeper("a-stopped", "", endless), sleeper("b", "", "true"),
		sleeper("c-waits", failsOver, endless), sleeper("d", failsOver, "true"))
	m.awaitListed(t, "a-changed .*Init:0/1", "a-deleted .*Init:0/1", "a-stopped .*Init:0/1", "b .*Running", "c-waits .*Init:0/1", "d .*Running")

	m.crash(t, "fra")
	m.awaitListed(t, "c-waits .*Init:0/1.* ams", "d .*Running.* ams")
	m.do(t, "ams", "pod", "stop", "c-waits")

	m.boot(t, "fra")
	m.awaitListed(t, "b .*Running")
	m.do(t, "ams", "pod", "stop", "a-stopped")
	m.do(t, "ams", "delete", "pod", "a-deleted")
	m.applyAll(t, sleeper("a-changed", "", "true"))
	m.awaitListed(t, "a-changed .*Running")
	require.ElementsMatch(t, []string{"a-changed", "a-stopped", "b"}, m.at(t, "fra"))

	for name, start := range map[string]func() error{
		"a-stopped": func() error { return m.clients["ams"].StartPod(t.Context(), "a-stopped") },
		"run": func() error {
			return errorOf(m.clients["ams"].RunPod(t.Context(), []byte(sleeper("run", "", endless)), ""))
		},
	} {
		started := make(chan error, 1)
		go func() { started <- start() }()
		m.awaitOutput(t, "ams", "init container first is running", "pod", "get", name)
		eventually(t, "stopping a pod that a user waits for", func() error { return m.clients["ams"].StopPod(t.Context(), name, 0) })
		err := <-started
		require.ErrorContains(t, err, "stopped or removed before its containers had started")
		require.Equal(t, api.Aborted, api.AsError(err).Code)
		m.awaitListed(t, name+" .*Stopped")
	}
}

func TestRestartPolicyAppliesAfterAReboot(t *testing.T) {
	const spec = `{nodeName: fra, restartPolicy: %s, containers: [{name: main, image: nginx, command: [sh, -c, "echo ran; exec sleep 1d"]}]}`
	pod := func(name, policy string) string {
		return fmt.Sprintf("{apiVersion: v1, kind: Pod, metadata: {name: %s}, spec: "+spec+"}", name, policy)
	}
	m := ownLab(t, lab.Options{Name: rebootName})
	require.NoError(t, m.load(t.Context(), "fra", "nginx", images["nginx"]))
	m.run(t, "fra", []byte(pod("run", "Never")))
	m.applyAll(t, pod("always", "Always"), pod("retries", "OnFailure"),
		fmt.Sprintf("{apiVersion: batch/v1, kind: Job, metadata: {name: once}, spec: {backoffLimit: 0, template: {spec: "+spec+"}}}", "Never"))
	m.awaitListed(t, "always .*Running", "retries .*Running", "once-.*Running")
	names := m.at(t, "fra")
	for _, name := range names {
		m.awaitPhaseAndLog(t, name, api.PodRunning, "ran\n")
	}

	m.crash(t, "fra")
	m.boot(t, "fra")
	for name, restarts := range map[string]int{"always": 1, "retries": 1, "run": 0} {
		require.Equal(t, restarts, m.awaitPhaseAndLog(t, name, api.PodRunning, "ran\nran\n").Restarts(), name)
	}
	m.awaitOutput(t, "ams", "Failed", "get", "job", "once")
	require.Contains(t, m.awaitPhaseAndLog(t, names[1], api.PodFailed, "ran\n").Reason, "ended by a reboot")
	t.Log(m.do(t, "ams", "pod", "ls"), m.do(t, "ams", "events"))
}

// awaitNewStandby waits for a standby that has all that a pod has done so far, and returns the pod.
func (m *mesh) awaitNewStandby(t *testing.T, name string) (p api.Pod) {
	t.Helper()
	since := time.Now()
	eventually(t, "a new standby of "+name, func() (err error) {
		if p, err = m.clients["ams"].GetPod(t.Context(), name); err == nil && !p.Standby.Taken.After(since) {
			err = fmt.Errorf("it is %s: %s: %+v", p.Phase, p.Reason, *p.Standby)
		}
		return err
	})
	return p
}

// A host loses a pod that has once failed over to it, as a restored server does. The pod is stopped, so that no lease decides.
func TestAPodThatItsHostHasLostResumesFromItsNewestStandby(t *testing.T) {
	m := ownLab(t, lab.Options{Name: emptyName})
	require.NoError(t, m.load(t.Context(), "fra", "nginx", images["nginx"]))
	m.run(t, "fra", []byte(sleeper("db", "drover.dev/failover: standby, drover.dev/standby-every: 1s, drover.dev/standby-to: nyc", "true")))
	m.awaitNewStandby(t, "db") // the first brings the image, and can be stale on arrival: a failover would wait for fra
	m.awaitNewStandby(t, "db")
	m.crash(t, "fra")
	m.awaitListed(t, "db .*Running.* nyc")
	m.do(t, "ams", "pod", "exec", "db", "--", "sh", "-c", "echo paid >/log")
	db := m.awaitNewStandby(t, "db")
	m.do(t, "ams", "pod", "stop", "db")
	m.inSite(t, "nyc", "rm -r /var/lib/drover/runtime/pods/"+db.UID)

	m.do(t, "ams", "pod", "start", "db")
	m.awaitListed(t, "db .*Running.* ams")
	require.Equal(t, "paid\n", m.do(t, "ams", "pod", "exec", "db", "--", "cat", "/log"))
}
