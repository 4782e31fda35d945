//go:build root

package host

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/test/lab"
)

// releaseManifests take the replicas, the progress deadline and nginx's answer. They name no strategy.
const releaseManifests = `
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {type: NodePort, selector: {app: web}, ports: [{port: 80, nodePort: 30081}]}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: web}
spec: {minAvailable: 2, selector: {matchLabels: {app: web}}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: %d
  progressDeadlineSeconds: %d
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      containers:
      - name: main
        image: nginx
        command: [sh, -c, 'mkdir -p /var/lib/nginx; echo root:x:0:0::/:/bin/sh >/etc/passwd; echo root:x:0: >/etc/group; echo "$CONF" >/web.conf; exec nginx -c /web.conf']
        env: [{name: CONF, value: 'daemon off; user root; error_log stderr; pid /web.pid; events {} http { access_log off; server { return %s; } }'}]
        readinessProbe: {httpGet: {port: 80}, periodSeconds: 1, timeoutSeconds: 10}
`

// keepAsking opens new connections to a node port on every node. The result stops that, and counts the answers and errors.
func (m *mesh) keepAsking(t *testing.T, port int) (stop func() map[string]int) {
	ctx, cancel := context.WithCancel(t.Context())
	client := http.Client{Timeout: patience, Transport: &http.Transport{DialContext: m.Dialer(lab.ClientSite), DisableKeepAlives: true}}
	ask := func(address string) string {
		response, err := client.Get("http://" + address)
		if err != nil {
			return err.Error()
		}
		defer response.Body.Close()
		body, err := io.ReadAll(response.Body)
		if err != nil {
			return err.Error()
		}
		return fmt.Sprintf("%d %s", response.StatusCode, body)
	}
	var clients sync.WaitGroup
	var mu sync.Mutex
	answers := map[string]int{}
	for _, site := range []string{"ams", "fra", "nyc"} {
		address := m.portAt(t, site, port)
		require.True(t, waitFor(func() bool { return strings.HasPrefix(ask(address), "200 ") }), address)
		clients.Go(func() {
			for task.Sleep(ctx, 10*time.Millisecond) {
				answer := ask(address)
				mu.Lock()
				answers[answer]++
				mu.Unlock()
			}
		})
	}
	return func() map[string]int { cancel(); clients.Wait(); return answers }
}

func TestNoRequestFailsInAGoodOrABadUpdate(t *testing.T) {
	m := begin(t)
	require.NoError(t, m.load(t.Context(), "ams", "nginx", images["nginx"]))
	file := filepath.Join(t.TempDir(), "web.yaml")
	release := func(replicas, deadline int, answer string) []string {
		require.NoError(t, os.WriteFile(file, fmt.Appendf(nil, releaseManifests, replicas, deadline, answer), 0o600))
		return []string{"apply", "-f", file, "--wait"}
	}
	defer func() {
		m.do(t, "ams", "node", "uncordon", "fra")
		m.do(t, "ams", "delete", "-f", file)
		require.True(t, waitFor(func() bool { return !strings.Contains(m.do(t, "ams", "pod", "ls"), "web") }))
	}()
	m.do(t, "ams", release(1, 600, "200 v0")...)
	stop := m.keepAsking(t, 30081)
	defer stop()
	for n := 1; n <= 3; n++ {
		m.do(t, "ams", "scale", "deployment/web", "--replicas", fmt.Sprint(n), "--wait")
		_, stderr, exit := m.drover(t, "ams", release(n, 5, "500 broken")...)
		require.Contains(t, stderr, "no progress within its progressDeadlineSeconds of 5")
		require.Equal(t, 1, exit)
		m.do(t, "ams", release(n, 600, fmt.Sprint("200 v", n))...)
	}
	answers := stop()
	t.Log(answers)
	for n := range 4 {
		require.Contains(t, answers, fmt.Sprint("200 v", n))
	}
	require.Len(t, answers, 4)
	for _, node := range []string{"ams", "fra", "nyc"} {
		require.Len(t, m.at(t, node), 1, node)
	}

	m.do(t, "ams", "migrate", m.at(t, "nyc")[0], "--to", "fra", "--restart")
	m.awaitOutput(t, "ams", `web +3 +2 +1 `, "get", "pdb")
	m.do(t, "ams", "pod", "stop", m.at(t, "ams")[0])
	m.refused(t, "PodDisruptionBudget web needs 2 of its pods ready, and 1 would be left", "ams", "migrate", m.at(t, "fra")[0], "--to", "nyc", "--restart")
	m.do(t, "ams", "node", "drain", "fra") // live moves are no disruptions
	require.NotEmpty(t, m.at(t, "nyc"), "the node without a replica comes first")
}
