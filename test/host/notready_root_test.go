//go:build root

package host

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/test/browser"
)

// sickApplication has a pod that answers its probe with an error, while the file /sick exists. The error quotes a Secret.
const sickApplication = `
{apiVersion: v1, kind: Secret, metadata: {name: login}, stringData: {WORD: tulip}}
---
{apiVersion: v1, kind: Service, metadata: {name: front}, spec: {selector: {app: front}, ports: [{port: 8000}]}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: front}
spec:
  selector: {matchLabels: {app: front}}
  template:
    metadata: {labels: {app: front}}
    spec:
      terminationGracePeriodSeconds: 0
      nodeName: fra
      containers:
      - name: main
        image: python
        envFrom: [{secretRef: {name: login}}]
        env: [{name: "Logging:Level", value: debug}]
        readinessProbe: {httpGet: {port: 8000}, periodSeconds: 1, timeoutSeconds: 30, failureThreshold: 1}
        command:
        - python3
        - -Sc
        - |
          import os, socket
          s = socket.create_server(('', 8000))
          while True:
              with s.accept()[0] as c:
                  c.recv(4096)
                  status = '503 Sick' if os.path.exists('/sick') else '200 OK'
                  c.sendall(f'HTTP/1.0 {status}\r\n\r\n{os.environ["Logging:Level"]}: no login\nwith {os.environ["WORD"]}'.encode())
`

func TestNotReadyIsNotHealthy(t *testing.T) {
	m, since := begin(t), time.Now()
	m.loadPython(t)
	file := m.file(t, "ams", "sick.yaml", []byte(sickApplication))
	m.do(t, "ams", "apply", "--wait", "--timeout", "2m", "-f", file)
	defer m.do(t, "ams", "delete", "-f", file)
	pod := regexp.MustCompile(`front-\S+`).FindString(m.do(t, "ams", "pod", "ls"))

	// expect waits until the status and the metrics of every node name exactly these objects, as KIND REASON.
	expect := func(want ...string) {
		t.Helper()
		named := regexp.MustCompile(`drover_object_unhealthy\{kind="(\w+)",name="front",.*reason="(\w+)"`)
		for site, client := range m.clients {
			eventually(t, fmt.Sprint(site, " reports ", want), func() error {
				s, err := client.GetStatus(t.Context())
				require.NoError(t, err)
				metrics, err := client.Metrics(t.Context())
				require.NoError(t, err)
				var listed, served []string
				for _, u := range s.Unhealthy {
					if u.Name == "front" { // the mesh is shared with earlier tests
						listed = append(listed, u.Kind+" "+u.Reason)
					}
				}
				for _, match := range named.FindAllStringSubmatch(string(metrics), -1) {
					served = append(served, match[1]+" "+match[2])
				}
				if !slices.Equal(listed, want) || !slices.Equal(served, want) || s.PodsNotReady != min(len(want), 1) || !strings.Contains(string(metrics), "drover_unhealthy_objects") {
					return fmt.Errorf("status has %v and %d pods not ready, and the metrics have %v", s.Unhealthy, s.PodsNotReady, served)
				}
				return nil
			})
		}
	}
	expect()

	m.do(t, "ams", "pod", "exec", pod, "--", "python3", "-Sc", "open('/sick', 'w')")
	expect("Deployment ShortOfPods", "Service NoEndpoints")
	m.awaitOutput(t, "nyc", `(?s)1 in the mesh, 1 not ready;.*Problem: Deployment front has 0 of 1 pods ready: pod `+pod+
		`: .*Problem: Service front has no endpoints: none of its pods is ready`, "status")
	m.awaitEvents(t, "nyc", since, "Unhealthy "+pod+": container main failed its readiness probe: GET http://"+m.awaitSettled(t, pod).Address+
		":8000/: 503 Sick: debug: no login with ***")

	socket, err := m.Socket("nyc")
	require.NoError(t, err)
	tab := browser.NewTab(t)
	tab.Open(browser.StartUI(t, executable, socket).Link)
	tab.AwaitText("td .badge.bad", "Short of pods")
	tab.AwaitText("table[aria-label=Workloads] td", " MiB")
	tab.Press("td a", "front")
	tab.AwaitText("td .badge.warn", "NotReady")
	tab.AwaitText(".feed", "no login with ***")
	tab.Press("nav a", "Services")
	tab.AwaitText("td .badge.bad", "None")

	m.do(t, "ams", "pod", "exec", pod, "--", "python3", "-Sc", "import os; os.remove('/sick')")
	expect()
	tab.AwaitText("td .badge.good", "1")
	m.do(t, "ams", "scale", "deployment/front", "--replicas", "0")
	m.awaitOutput(t, "nyc", "0 in the mesh", "status")
	expect()
}
