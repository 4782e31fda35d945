//go:build upgrade

package upgrade

import (
	"bytes"
	"context"
	"net"
	"testing"

	"github.com/redis/go-redis/v9/logging"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/test/lab"
	"github.com/drover-mesh/drover/test/workload"
)

// archive is a path on a site.
const archive = "/run/saved.tar.zst"

// The release makes a mesh of three servers and a plain node. The nodes are upgraded one by one, and one goes back,
// while a client counts in a Redis over one TCP connection.
func TestRollingUpgrade(t *testing.T) {
	old, current := openBinary(t, *oldPath), openBinary(t, *newPath)
	require.NotEqual(t, old.version, current.version, "the test tells the two builds apart by their versions")
	image, err := workload.Image(t.Context(), func(line string) { t.Log(line) }, "redis-server")
	require.NoError(t, err)
	logging.Disable() // the Redis client logs each time that it may not open a second connection
	m := newMesh(t, 4, current)

	m.step("the release makes the mesh, two pods and a checkpoint")
	m.add("ams", old, "mesh", "init", "prod")
	m.add("fra", old, m.invite("ams", "--server")...)
	m.add("nyc", old, m.invite("ams", "--server")...)
	m.add("sin", old, m.invite("ams")...)
	m.await(func(t *assert.CollectT, _ *api.Client, status api.Status) {
		require.ElementsMatch(t, []string{"ams", "fra", "nyc"}, status.Servers)
	})
	m.feed("ams", read(t, image), "image", "load", "redis", "-")
	c := m.runRedis("ams")
	m.feed("ams", bytes.Replace(workload.Redis, []byte("name: redis"), []byte("name: saved"), 1), "pod", "run", "--node", "ams", "-f", "-")
	m.redis("saved", "OK", "set", "key", "before")
	m.redis("saved", "OK", "save")
	m.run("ams", "checkpoint", "create", "saved", "--name", "before-upgrade")
	m.run("ams", "checkpoint", "export", "before-upgrade", "-o", archive)
	m.redis("saved", "OK", "set", "key", "after")

	m.step("the pod moves from old to new and from new to old, in each mode")
	m.replace("fra", current)
	for _, mode := range []string{"pre-copy", "stop-copy", "post-copy", "hybrid"} {
		c.move("ams", "fra", mode)
		c.move("fra", "ams", mode)
	}

	m.step("the other nodes are upgraded, ams under its pods")
	for _, site := range []string{"ams", "nyc", "sin"} {
		m.replace(site, current)
		c.requireAnswers()
	}
	m.redis("saved", "after", "get", "key")

	m.step("the new version restores the release's checkpoint, and its archive on another node")
	m.run("ams", "checkpoint", "import", archive, "--name", "imported", "--node", "fra")
	for _, name := range []string{"before-upgrade", "imported"} {
		m.run("ams", "checkpoint", "restore", name)
		m.redis("saved", "before", "get", "key")
		assert.Contains(t, m.run("ams", "pod", "exec", "saved", "--", "redis-check-rdb", "/tmp/dump.rdb"), "1 keys read")
		m.redis("saved", "OK", "set", "key", "after")
	}

	m.step("a server goes back, with a Raft log and a pod that the new version wrote")
	c.move("ams", "nyc", "pre-copy")
	m.replace("nyc", old)
	c.requireAnswers()
	c.move("nyc", "sin", "pre-copy")

	c.requireNothingLost()
	m.requireNoCrash()
}

// redis runs a command in a Redis pod on ams, once that listens, and requires the answer.
func (m *mesh) redis(pod, answer string, command ...string) {
	m.t.Helper()
	var out string
	require.EventuallyWithT(m.t, func(t *assert.CollectT) {
		var err error
		out, err = m.try("ams", nil, append([]string{"pod", "exec", pod, "--", "redis-cli"}, command...)...)
		require.NoError(t, err)
	}, timeout, timeout/1000)
	require.Equal(m.t, answer+"\n", out)
}

// client counts in the pod redis from outside the mesh. It never reconnects.
type client struct {
	mesh    *mesh
	counter *workload.Counter
}

func (m *mesh) runRedis(site string) client {
	m.t.Helper()
	ctx, cancel := context.WithTimeout(m.t.Context(), timeout)
	defer cancel()
	pod := decode[api.Pod](m.t, m.feed(site, workload.Redis, "pod", "run", "--node", site, "-f", "-", "-o", "json"))
	counter, err := workload.NewCounter(ctx, m.Dialer(lab.ClientSite), net.JoinHostPort(pod.Address, "6379"))
	require.NoError(m.t, err)
	m.t.Cleanup(func() { _ = counter.Close() })
	require.NoError(m.t, counter.Fill(ctx, 4<<20))
	counter.Start()
	return client{m, counter}
}

// move moves the pod with the binary of its source, and waits until every node agrees that the move is over.
func (c client) move(from, to, mode string) {
	m := c.mesh
	m.t.Helper()
	report := decode[api.Report](m.t, m.run(from, "migrate", "redis", "--to", to, "--mode", mode, "-o", "json"))
	require.Equal(m.t, []string{from, to, mode}, []string{report.From, report.To, report.Mode})
	m.await(func(t *assert.CollectT, node *api.Client, status api.Status) {
		pod, err := node.GetPod(m.t.Context(), "redis")
		require.NoError(t, err)
		require.Equal(t, []string{to, string(api.PodRunning), ""}, []string{pod.Node, string(pod.Phase), pod.Migration}, "as %s sees it", status.Node)
	})
	c.requireAnswers()
	m.t.Logf("%s from %s (%s) to %s (%s): %.0f ms of downtime", mode, from, m.members[from].version, to, m.members[to].version, report.DowntimeMS)
}

func (c client) requireAnswers() {
	c.mesh.t.Helper()
	ctx, cancel := context.WithTimeout(c.mesh.t.Context(), timeout)
	defer cancel()
	require.NoError(c.mesh.t, c.counter.Await(ctx, 10))
}

func (c client) requireNothingLost() {
	t := c.mesh.t
	t.Helper()
	longest := c.counter.Longest()
	count, err := c.counter.Stop(t.Context())
	require.NoError(t, err)
	require.Equal(t, workload.Count{Connections: 1, Acknowledged: count.Acknowledged}, count)
	t.Logf("the client got %d answers on one connection, and waited at most %v", count.Acknowledged, longest)
}
