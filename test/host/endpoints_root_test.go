//go:build root

package host

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/test/lab"
)

// greeter is a container that answers each line with its variable GREETING and the client's address. SIGINT ends it.
const greeter = `name: main, image: python, readinessProbe: {tcpSocket: {port: 8000}, periodSeconds: 1}, command: [python3, -Sc, "import os, signal, socketserver as s\n` +
	`signal.signal(2, lambda *_: os._exit(1))\n` +
	`class H(s.StreamRequestHandler):\n def handle(h):\n  for _ in h.rfile: h.wfile.write((os.getenv('GREETING') + ' ' + h.client_address[0] + chr(10)).encode())\n` +
	`s.ThreadingTCPServer.allow_reuse_address = True\ns.ThreadingTCPServer(('', 8000), H).serve_forever()"]`

const clientAddress = "10.77.250.1"

// greet connects the outside client to a greeter. The result asks on that connection, and returns the answer or the error's text.
func (m *mesh) greet(t *testing.T, address string) func() string {
	ctx, cancel := context.WithTimeout(t.Context(), patience/4)
	defer cancel()
	conn, err := m.Dialer(lab.ClientSite)(ctx, "tcp", address)
	if err != nil {
		return err.Error
	}
	t.Cleanup(func() { conn.Close() })
	return func() string {
		conn.SetDeadline(time.Now().Add(patience))
		fmt.Fprintln(conn)
		line, err := bufio.NewReader(conn).ReadString('\n')
		if err != nil {
			return err.Error()
		}
		return strings.TrimSpace(line)
	}
}

func (m *mesh) awaitGreeting(t *testing.T, address, want string) {
	t.Helper()
	eventually(t, address+" answers "+want, func() error {
		if got := m.greet(t, address)(); !strings.HasSuffix(got, want) {
			return fmt.Errorf("it answers %s", got)
		}
		return nil
	})
}

func (m *mesh) portAt(t *testing.T, site string, port int) string {
	s, err := m.Site(site)
	require.NoError(t, err)
	return fmt.Sprint(s.Address, ":", port)
}

const proxyOnEachNode = `
apiVersion: v1
kind: Service
metadata: {name: proxy}
spec: {clusterIP: None, selector: {app: proxy}, ports: [{port: 8000}]}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: proxy}
spec:
  selector: {matchLabels: {app: proxy}}
  template:
    metadata: {labels: {app: proxy}}
    spec:
      terminationGracePeriodSeconds: 0
      containers:
      - {` + greeter + `, ports: [{containerPort: 8000, hostPort: 80}],
         env: [{name: NODE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}, {name: GREETING, value: $(NODE) VERSION}]}
`

func TestADaemonServesItsNodesPortAndIsUnlistedWithItsNode(t *testing.T) {
	m := begin(t)
	m.loadPython(t)
	file := filepath.Join(t.TempDir(), "proxy.yaml")
	defer func() {
		m.do(t, "ams", "delete", "-f", file)
		require.True(t, waitFor(func() bool { return !strings.Contains(m.do(t, "ams", "pod", "ls"), "proxy") }))
	}()
	for _, version := range []string{"v1", "v2"} {
		require.NoError(t, os.WriteFile(file, []byte(strings.ReplaceAll(proxyOnEachNode, "VERSION", version)), 0o600))
		m.do(t, "ams", "apply", "-f", file, "--wait", "--timeout", "3m")
		for _, site := range []string{"ams", "fra", "nyc"} {
			m.awaitGreeting(t, m.portAt(t, site, 80), site+" "+version+" "+clientAddress)
		}
	}

	local, err := m.clients["ams"].ListPods(t.Context(), true)
	require.NoError(t, err)
	listed := func(want string) {
		eventually(t, want+" pods are listed", func() error {
			names, _, _ := m.drover(t, "ams", "exec", local[0].Name, "--", "python3", "-Sc", "import socket; print(len(socket.gethostbyname_ex('proxy')[2]))")
			table, _, _ := m.drover(t, "ams", "get", "service", "proxy")
			if _, count, _ := strings.Cut(table, "8000/TCP"); names != want+"\n" || !strings.HasPrefix(strings.TrimSpace(count), want+" ") {
				return fmt.Errorf("addresses in DNS: %s%s", names, table)
			}
			return nil
		})
	}
	listed("3")
	require.NoError(t, m.KeepAgent(t.Context(), "nyc", false))
	m.kill(t, "nyc")
	listed("2")
	m.heal(t)
	listed("3")
}

// localService has a pod that greets with the port of its Service.
const localService = `
apiVersion: v1
kind: Service
metadata: {name: front}
spec: {type: LoadBalancer, externalTrafficPolicy: Local, selector: {app: front}, ports: [{port: 80, targetPort: 8000, nodePort: 30080}]}
---
apiVersion: v1
kind: Pod
metadata: {name: front, labels: {app: front}}
spec:
  nodeName: ams
  terminationGracePeriodSeconds: 60
  containers:
  - {` + greeter + `, lifecycle: {preStop: {exec: {command: [python3, -Sc, "import os, time\nwhile not os.path.exists('/go'): time.sleep(.1)\nos.kill(1, 2)"]}}},
     env: [{name: "Front:Port", value: $(FRONT_SERVICE_PORT)}, {name: GREETING, value: "$(Front:Port)"}]}
`

func TestAPodSeesItsClientsAndServicesWhereverItRuns(t *testing.T) {
	m := ownLab(t, lab.Options{Name: localName, Sites: 3, BGP: true}) // for an Ethernet, on which the client can choose a node
	m.loadPython(t)
	file := filepath.Join(t.TempDir(), "front.yaml")
	apply := func(manifest string) {
		require.NoError(t, os.WriteFile(file, []byte(manifest), 0o600))
		m.do(t, "ams", "apply", "-f", file, "--wait", "--timeout", "2m")
	}
	python := func(program string) string {
		stdout, _, _ := m.drover(t, "ams", "exec", "front", "--", "python3", "-Sc", "import os; "+program) // may end with its container
		return stdout
	}
	m.do(t, "ams", "mesh", "network", "--load-balancer-pool", balancerIP+"/32")
	apply(localService)
	entry, err := m.Site("nyc")
	require.NoError(t, err)
	m.inSite(t, lab.ClientSite, fmt.Sprint("ip route add ", balancerIP, " via ", entry.Address))

	var connections []func() string
	from, greeting := "ams", "80 "+clientAddress
	for _, to := range []string{"fra", "nyc", "ams"} {
		for _, address := range []string{m.portAt(t, from, 30080), balancerIP + ":80"} {
			m.awaitGreeting(t, address, greeting)
			connections = append(connections, m.greet(t, address))
		}
		moved := make(chan error, 1)
		go func() { _, err := m.migrate(t.Context(), t, "ams", "front", to); moved <- err }()
		require.True(t, waitFor(func() bool {
			done := len(moved) > 0
			for i, ask := range connections {
				require.Equal(t, greeting, ask(), "connection %d, on the way to %s", i, to)
			}
			return done
		}))
		require.NoError(t, <-moved)
		m.awaitGreeting(t, m.portAt(t, from, 30080), "refused")
		from = to
	}
	m.awaitSettled(t, "front")
	require.Equal(t, "80\n", python("print(os.getenv('FRONT_SERVICE_PORT'))"))

	// A container that restarts gets the current variables.
	apply(strings.Replace(localService, "port: 80,", "port: 81,", 1))
	python("os.kill(1, 2)")
	greeting = "81 " + clientAddress
	m.awaitGreeting(t, balancerIP+":81", greeting)

	deleted := m.Exec(t.Context(), "ams", executable, "delete", "pod", "front")
	require.NoError(t, deleted.Start())
	require.True(t, waitFor(func() bool { return strings.Contains(m.do(t, "ams", "pod", "ls"), "Terminating") }))
	for range 5 {
		require.Equal(t, greeting, m.greet(t, balancerIP+":81")(), "during the preStop hook")
	}
	python("os.mkdir('/go')")
	require.NoError(t, deleted.Wait())
}
