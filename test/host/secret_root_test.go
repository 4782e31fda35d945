//go:build root

package host

import (
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/api"
)

const configPod = `
apiVersion: v1
kind: Pod
metadata: {name: config}
spec:
  terminationGracePeriodSeconds: 0
  volumes:
  - {name: secret, secret: {secretName: login}}
  - {name: config, configMap: {name: settings}}
  containers:
  - name: main
    image: python
    command: [python3, -B, /scripts/config.py]
    env:
    - {name: PASSWORD, valueFrom: {secretKeyRef: {name: login, key: password}}}
    - {name: NODE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
    volumeMounts:
    - {name: config, mountPath: /config}
    - {name: secret, mountPath: /config/secret}
    - {name: secret, mountPath: /etc/password, subPath: password}
`

// applyConfig applies a version of what configPod uses, and returns the file.
func (m *mesh) applyConfig(t *testing.T, password, version string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "config.yaml")
	require.NoError(t, os.WriteFile(file, fmt.Appendf(nil, `
{apiVersion: v1, kind: Secret, metadata: {name: login}, stringData: {password: "%s%[2]s"}}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: settings}, data: {mode: "%[2]s"}}`, password, version), 0o600))
	_, stderr, exit := m.drover(t, "fra", "apply", "-f", file)
	require.Zero(t, exit, stderr)
	return file
}

// awaitConfig waits until a new process in the pod sees that node, and those versions of the variable and of the files.
func (m *mesh) awaitConfig(t *testing.T, want string, files ...string) {
	t.Helper()
	const show = `import os, sys; print(os.environ["NODE"], os.environ["PASSWORD"][-1], *(open(f).read()[-1] for f in sys.argv[1:]))`
	eventually(t, "the pod sees "+want, func() error {
		got, stderr, _ := m.drover(t, "fra", append([]string{"pod", "exec", "config", "--", "python3", "-BSc", show}, files...)...)
		if strings.TrimSpace(got) != want {
			return fmt.Errorf("it sees %s%s", got, stderr)
		}
		return nil
	})
}

// filesWith lists the files of a site that hold a value, plain or in base64.
func (m *mesh) filesWith(t *testing.T, site, value, paths string) string {
	t.Helper()
	return m.inSite(t, site, fmt.Sprintf("grep -rlsF -D skip --exclude-dir=rootfs --exclude-dir=layers -e %s -e %s %s || true",
		value, base64.StdEncoding.EncodeToString([]byte(value)), paths))
}

func TestSecretsFollowAPodAndStayOffTheDisk(t *testing.T) {
	m := begin(t)
	password, files := rand.Text()[:24], []string{"/etc/password", "/config/secret/password", "/config/mode"}
	objects := m.applyConfig(t, password, "1")
	s := m.script(t, "ams", []byte(configPod))
	s.move("fra", api.MoveOptions{})
	s.during(func() {
		m.applyConfig(t, password, "2")
		m.awaitConfig(t, "ams 1 1 2 2", files...)
	})
	s.move("nyc", api.MoveOptions{})
	s.finish()
	m.awaitConfig(t, "ams 1 1 2 2", files...)

	m.awaitGone(t, "fra", s.pod.UID)
	require.NotEmpty(t, m.filesWith(t, "nyc", password, "/run/drover/pods"), "the search works")
	require.Empty(t, m.filesWith(t, "ams", password, "/run/drover"))
	for _, site := range m.Sites() {
		require.Empty(t, m.filesWith(t, site.Name, password, "/var/lib/drover /etc/drover "+m.AgentLog(site.Name)), site.Name)
	}

	bundle, summary, code := m.drover(t, "nyc", "support-bundle", "--all-nodes", "--timeout", "2m", "-f", "-")
	require.Zero(t, code, summary)
	requireNoSecrets(t, bundle, []string{password})

	// A restart takes the last values, even if their objects are gone. After a reboot the pod waits for them.
	_, stderr, exit := m.drover(t, "fra", "delete", "-f", objects)
	require.Zero(t, exit, stderr)
	m.awaitReason(t, "nyc", "keeping its last configuration: Secret login does not exist")
	pid, err := strconv.Atoi(m.processes(t, "nyc", s.pod.UID, "*")[0])
	require.NoError(t, err)
	require.NoError(t, unix.Kill(pid, unix.SIGKILL))
	m.awaitConfig(t, "nyc 2 2 2 2", files...)
	m.crash(t, "nyc")
	m.boot(t, "nyc")
	m.awaitReason(t, "nyc", "waiting for its configuration: Secret login does not exist")
	m.applyConfig(t, password, "3")
	m.awaitConfig(t, "nyc 3 3 3 3", files...)
	m.drover(t, "fra", "delete", "-f", objects)
}

// Without a subPath, the restore is staged before the pod's inputs arrive.
func TestSecretsSurviveAnEarlyRestoreAndAFailover(t *testing.T) {
	m := begin(t)
	objects := m.applyConfig(t, "word", "1")
	m.script(t, "ams", []byte(strings.NewReplacer(
		"{name: config}", "{name: config, annotations: {drover.dev/failover: restart}}",
		", subPath: password", "",
		"-B, /scripts/config.py", `-Sc, "import signal; signal.pause()"`,
	).Replace(configPod)))
	_, err := m.migrate(t.Context(), t, "ams", "config", "nyc")
	require.NoError(t, err)
	m.awaitSettled(t, "config")
	m.applyConfig(t, "word", "2")
	m.awaitConfig(t, "ams 1 2", "/config/secret/password")
	m.do(t, "nyc", "checkpoint", "create", "config", "--name", "configured")
	m.do(t, "nyc", "checkpoint", "restore", "configured")
	m.do(t, "nyc", "checkpoint", "rm", "configured")
	m.awaitConfig(t, "ams 1 2", "/config/secret/password")
	m.crash(t, "nyc")
	var pod api.Pod
	eventually(t, "the pod fails over", func() error {
		if pod, err = m.clients["fra"].GetPod(t.Context(), "config"); err == nil && pod.Node == "nyc" {
			err = fmt.Errorf("it is on %s", pod.Node)
		}
		return err
	})
	m.awaitConfig(t, pod.Node+" 2 2", "/config/secret/password")
	m.drover(t, "fra", "delete", "-f", objects)
}

func (m *mesh) awaitReason(t *testing.T, site, want string) {
	t.Helper()
	eventually(t, "the pod is "+want, func() error {
		pod, err := m.clients[site].GetPod(t.Context(), "config")
		if err == nil && pod.Reason != want {
			err = fmt.Errorf("it is %s: %s", pod.Phase, pod.Reason)
		}
		return err
	})
}

func TestAFailedStartQuotesNoSecret(t *testing.T) {
	m := begin(t)
	m.applyAll(t, `{apiVersion: v1, kind: Secret, metadata: {name: flower}, stringData: {WORD: snapdragon}}`,
		`{apiVersion: v1, kind: Pod, metadata: {name: leaky}, spec: {nodeName: ams,
  containers: [{name: main, image: redis, command: ["/opt/$(WORD)"], envFrom: [{secretRef: {name: flower}}]}]}}`)
	m.awaitOutput(t, m.adminSite("ams"), "leaky.*no such file or directory", "events")
	shown := m.do(t, "ams", "events") + m.do(t, "ams", "pod", "get", "leaky")
	m.do(t, "ams", "delete", "pod", "leaky")
	m.do(t, "ams", "delete", "secret", "flower")
	require.NotContains(t, shown, "snapdragon")
	require.Contains(t, shown, "/opt/$(WORD)")
	require.Empty(t, m.filesWith(t, "ams", "snapdragon", "/var/lib/drover/raft /var/lib/drover/history*"))
}
