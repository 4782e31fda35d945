//go:build root

package host

import (
	"bufio"
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/test/lab"
)

// napper is a pod of testdata/scripts/napper.py, with a client that keeps one connection to it.
type napper struct {
	t    *testing.T
	m    *mesh
	pod  api.Pod
	conn *napperConn
	run  string
	asks int
}

type napperConn struct {
	net.Conn
	lines *bufio.Reader
}

// napperPod returns its manifest. The other arguments are YAML in flow style, for its annotations, its container and its spec.
func napperPod(name, annotations, container, spec string) string {
	return fmt.Sprintf(`{apiVersion: v1, kind: Pod, metadata: {name: %[1]s, labels: {app: %[1]s}, annotations: {%s}}, spec: {containers: [`+
		`{name: main, image: python, command: [python3, -B, /scripts/napper.py], %s}], %s}}`, name, annotations, container, spec)
}

func (m *mesh) napper(t *testing.T, site, manifest string) *napper {
	t.Helper()
	m.loadPython(t)
	return m.meetNapper(t, m.run(t, site, []byte(manifest)))
}

func (m *mesh) meetNapper(t *testing.T, pod api.Pod) *napper {
	t.Helper()
	n := &napper{t: t, m: m, pod: pod}
	m.awaitOutput(t, m.adminSite("ams"), "listening", "pod", "logs", pod.Name)
	n.conn = n.dial("tcp", pod.Address)
	n.ask("")
	return n
}

// dial connects from outside the mesh.
func (n *napper) dial(network, host string) *napperConn {
	n.t.Helper()
	conn, err := n.m.Dialer(lab.ClientSite)(n.t.Context(), network, net.JoinHostPort(host, "7000"))
	require.NoError(n.t, err)
	return newNapperConn(n.t, conn)
}

func newNapperConn(t *testing.T, conn net.Conn) *napperConn {
	t.Cleanup(func() { conn.Close() })
	if tcp, ok := conn.(*net.TCPConn); ok {
		require.NoError(t, tcp.SetKeepAlive(false))
	}
	return &napperConn{conn, bufio.NewReader(conn)}
}

// keepAlive makes the connection break within 4 s unless its keep-alives are answered.
func (c *napperConn) keepAlive(t *testing.T) {
	require.NoError(t, c.Conn.(*net.TCPConn).SetKeepAliveConfig(net.KeepAliveConfig{Enable: true, Idle: time.Second, Interval: time.Second, Count: 3}))
}

func (n *napper) send(c *napperConn, request string) {
	n.t.Helper()
	require.NoError(n.t, c.SetDeadline(time.Now().Add(patience)))
	_, err := fmt.Fprintln(c, request)
	require.NoError(n.t, err)
}

// receive returns the next answer, and requires that the same process has had each request once.
func (n *napper) receive(c *napperConn) string {
	n.t.Helper()
	line, err := c.lines.ReadString('\n')
	require.NoError(n.t, err)
	words := strings.SplitN(strings.TrimSpace(line), " ", 3)
	if n.asks++; n.run == "" {
		n.run = words[0]
	}
	require.Equal(n.t, []string{n.run, fmt.Sprint(n.asks)}, words[:2])
	return words[2]
}

func (n *napper) askOn(c *napperConn, request string) string {
	n.t.Helper()
	n.send(c, request)
	return n.receive(c)
}

func (n *napper) ask(request string) string {
	n.t.Helper()
	return n.askOn(n.conn, request)
}

func (n *napper) requireWhole() {
	n.t.Helper()
	require.Equal(n.t, "True", n.ask("memory"))
}

func (n *napper) get() api.Pod {
	n.t.Helper()
	p, err := n.m.clients["fra"].GetPod(n.t.Context(), n.pod.Name)
	require.NoError(n.t, err)
	return p
}

// await waits for a status.
func (n *napper) await(status string) (p api.Pod) {
	n.t.Helper()
	eventually(n.t, n.pod.Name+" is "+status, func() (err error) {
		if p, err = n.m.clients["fra"].GetPod(n.t.Context(), n.pod.Name); err == nil && p.Status != status {
			err = fmt.Errorf("it is %s (%s), %+v", p.Status, p.Reason, p.Sleep)
		}
		return err
	})
	return p
}

func (n *napper) sleep() {
	n.t.Helper()
	eventually(n.t, "it is ready", func() error {
		if p := n.get(); !p.Ready() || p.Phase != api.PodRunning {
			return errors.New(p.Status)
		}
		return nil
	})
	require.Contains(n.t, n.m.do(n.t, "fra", "pod", "sleep", n.pod.Name), n.pod.Name+" is asleep on ")
	n.requireAsleep()
}

func (n *napper) requireAsleep() api.Pod {
	n.t.Helper()
	p := n.get()
	require.Equal(n.t, "Sleeping", p.Status, "%s %+v", p.Reason, p.Sleep)
	require.Empty(n.t, n.m.copies(n.t, p.UID), "sites with its processes")
	return p
}

// requireWokenBy waits until the pod runs, and checks what it says of that.
func (n *napper) requireWokenBy(pattern string) {
	n.t.Helper()
	n.await("Running")
	require.Regexp(n.t, "Last woken: .* by "+pattern, n.m.do(n.t, "nyc", "pod", "describe", n.pod.Name))
}

// post sends a request, and gives it time to reach the pod's node, which shows no sign of that.
func (n *napper) post(c *napperConn) {
	n.send(c, "")
	<-time.After(300 * time.Millisecond)
}

func (n *napper) requireAsleepFor(d time.Duration) {
	n.t.Helper()
	throughout(n.t, d, func() { n.requireAsleep() })
}

// throughout checks something again and again for a while.
func throughout(t *testing.T, d time.Duration, check func()) {
	t.Helper()
	for end := time.Now().Add(d); time.Now().Before(end) && task.Sleep(t.Context(), 200*time.Millisecond); {
		check()
	}
}

// cordonServer leaves a strict mesh with the three nodes for pods that an open one has.
func (m *mesh) cordonServer(t *testing.T) {
	t.Helper()
	if m.server != "" {
		m.opened(t, m.server)
		m.do(t, m.server, "node", "cordon", m.server)
	}
}
