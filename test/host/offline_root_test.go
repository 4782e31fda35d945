//go:build root

package host

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/test/lab"
)

// fra is a plain node of a strict mesh, whose only server is nyc.
func TestANodeWorksWithoutTheMeshAfterAReboot(t *testing.T) {
	const (
		server  = `$s = IO::Socket::INET->new(LocalPort => 80, Listen => 5, ReuseAddr => 1); while ($c = $s->accept) { print $c "$ENV{WORD} $ENV{KEY}"; close $c }`
		request = `$c = IO::Socket::INET->new(PeerAddr => "stock:80", Timeout => 3); print $c ? <$c> : "failed: $@"`

		storedSecrets = "grep -l KEY /var/lib/drover/offline/* || true"
	)
	m := ownLab(t, lab.Options{Name: offlineName, Strict: true})
	m.server = "nyc"
	m.connect(t)
	require.NoError(t, m.load(t.Context(), "nyc", "nginx", images["nginx"]))
	m.applyAll(t,
		"{apiVersion: v1, kind: ConfigMap, metadata: {name: c}, data: {WORD: open}}",
		"{apiVersion: v1, kind: Secret, metadata: {name: s}, stringData: {KEY: sesame}}",
		"{apiVersion: v1, kind: Service, metadata: {name: stock}, spec: {selector: {app: stock}, ports: [{port: 80}]}}",
		`{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: tills}, spec: {podSelector: {matchLabels: {app: stock}},
  ingress: [{from: [{podSelector: {matchLabels: {app: till}}}]}]}}`,
		fmt.Sprintf(`{apiVersion: v1, kind: Pod, metadata: {name: stock, labels: {app: stock}}, spec: {nodeName: fra, terminationGracePeriodSeconds: 0,
  containers: [{name: main, image: nginx, command: [perl, -MIO::Socket::INET, -e, %q], envFrom: [{configMapRef: {name: c}}, {secretRef: {name: s}}],
  readinessProbe: {tcpSocket: {port: 80}, periodSeconds: 1},
  livenessProbe: {exec: {command: [sh, -c, "! rm /sick"]}, periodSeconds: 3, timeoutSeconds: 30, failureThreshold: 1}}]}}`, `$SIG{PIPE} = "IGNORE"; `+server),
		sleeper("till, labels: {app: till}", "", "echo ran"), sleeper("guest", "", "true"), sleeper("stopped", "", "true"),
		sleeper("leased", "drover.dev/failover: restart", "true"), strings.Replace(sleeper("remote", "", "true"), "fra", "nyc", 1))
	ask := func(pod, want string) {
		t.Helper()
		m.awaitOutput(t, "fra", want, "pod", "exec", pod, "--", "perl", "-MIO::Socket::INET", "-e", request)
	}
	m.awaitListed(t, "guest .*Running", "stopped .*Running", "leased .*Running", "remote .*Running")
	ask("till", "^open sesame$")

	// The saved state is made to lag behind a hand-over. An agent saves it when it stops.
	require.NoError(t, m.StopAgent(t.Context(), "nyc"))
	require.NoError(t, m.StopAgent(t.Context(), "fra"))
	m.inSite(t, "fra", "cp /var/lib/drover/last-state /var/lib/drover/earlier")
	require.NoError(t, m.KeepAgent(t.Context(), "fra", true))
	ask("till", "^open sesame$") // an agent restart without a quorum
	m.heal(t)
	m.awaitWhole(t)
	m.awaitOutput(t, "nyc", "stopped", "pod", "stop", "stopped")
	require.Equal(t, "600", m.inSite(t, "fra", "stat -c %a $(grep -l KEY /var/lib/drover/offline/*)"))
	require.NoError(t, m.StopAgent(t.Context(), "nyc"))
	require.NoError(t, m.StopAgent(t.Context(), "fra"))
	m.inSite(t, "fra", "mv /var/lib/drover/earlier /var/lib/drover/last-state")
	m.crash(t, "fra")
	m.boot(t, "fra")

	ask("till", "^open sesame$")
	ask("guest", "^failed: .*timeout")
	m.awaitOutput(t, "fra", "STOCK_SERVICE_PORT=80", "pod", "exec", "till", "--", "cat", "/proc/1/environ")
	for _, args := range [][]string{{"ls"}, {"logs", "till", "-c", "first"}, {"exec", "stock", "--", "sh", "-c", ">/sick"}} {
		stdout, stderr, exit := m.drover(t, "fra", append([]string{"pod"}, args...)...)
		require.Zero(t, exit, stderr)
		require.Regexp(t, `state that it saved \d\w+ ago`, stderr)
		t.Log(stdout, stderr)
	}
	m.awaitOutput(t, "fra", `(?m)^stock +1/1 +Running +2`, "pod", "ls")
	ask("till", "^open sesame$")
	for _, name := range []string{"leased", "stopped"} {
		m.awaitOutput(t, "fra", `(?s)"phase": "Pending".*it waits for the mesh`, "pod", "get", name, "-o", "json")
		m.awaitOutput(t, "fra", `(?m)^`+name+` +0/1 +Pending`, "pod", "ls")
	}
	m.awaitOutput(t, "fra", "it does not know where the pod runs now", "pod", "get", "remote")
	status, _, _ := m.drover(t, "fra", "status")
	require.Contains(t, status, "it runs the pods that no other node can have")
	require.NotContains(t, status, "none can be started")

	m.heal(t)
	m.awaitListed(t, "leased .*Running", "stopped .*Stopped", "stock +1/1 +Running +2")
	m.do(t, "nyc", "delete", "pod", "stock")
	require.Empty(t, m.inSite(t, "fra", storedSecrets))

	// A node is forbidden to store Secrets while it can't reach the mesh.
	m.applyAll(t, `{apiVersion: v1, kind: Pod, metadata: {name: safe}, spec: {nodeName: fra, terminationGracePeriodSeconds: 0,
  containers: [{name: main, image: nginx, command: [sleep, 1d], envFrom: [{secretRef: {name: s}}]}]}}`)
	m.awaitListed(t, "safe .*Running")
	require.True(t, waitFor(func() bool { return m.inSite(t, "fra", storedSecrets) != "" }))
	require.NoError(t, m.StopAgent(t.Context(), "nyc"))
	require.NoError(t, m.StopAgent(t.Context(), "fra"))
	m.inSite(t, "fra", "echo 'offline: {noSecrets: true}' >>/etc/drover/agent.yaml")
	m.crash(t, "fra")
	m.boot(t, "fra")
	m.awaitOutput(t, "fra", `(?m)^till +1/1 +Running`, "pod", "ls")
	require.Empty(t, m.inSite(t, "fra", storedSecrets))
	m.awaitOutput(t, "fra", `(?m)^safe +0/1`, "pod", "ls")
	m.heal(t)
	m.awaitListed(t, "safe .*Running")
	require.Empty(t, m.inSite(t, "fra", storedSecrets))
}

// A server that starts alone knows Raft's members, but has not applied the log that has their feature levels.
func TestAnOfflineServerAsksForNoUpgrade(t *testing.T) {
	m := ownLab(t, lab.Options{Name: aloneName, Sites: 3})
	m.awaitWhole(t)
	for site := range m.clients {
		require.NoError(t, m.StopAgent(t.Context(), site))
	}
	require.NoError(t, m.KeepAgent(t.Context(), "ams", true))
	var status string
	require.True(t, waitFor(func() bool {
		status, _, _ = m.drover(t, "ams", "status")
		return strings.Contains(status, "it runs the pods that no other node can have")
	}), "ams is offline")
	require.NotContains(t, status, "upgrade drover on")
}
