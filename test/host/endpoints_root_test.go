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

// greeter is a container that answers each line with its variable GREETING and the client's address.
const greeter = `name: main, image: python, readinessProbe: {tcpSocket: {port: 8000}, periodSeconds: 1}, command: [python3, -Sc, "import os, socketserver as s\n` +
	`class H(s.StreamRequestHandler):\n def handle(h):\n  for _ in h.rfile: h.wfile.write((os.getenv('GREETING') + ' ' + h.client_address[0] + chr(10)).encode())\n` +
	`s.ThreadingTCPServer.allow_reuse_address = True\ns.ThreadingTCPServer(('', 8000), H).serve_forever()"]`

const clientAddress = "10.77.250.1"

// greet connects the outside client to a greeter. The result asks on that connection, and returns the answer or the error's text.
func (m *mesh) greet(t *testing.T, address string) func() string {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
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
