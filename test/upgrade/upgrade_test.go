//go:build upgrade

package upgrade

import (
	"bytes"
	"context"
	"net"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"unicode"

	"github.com/redis/go-redis/v9/logging"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/test/lab"
	"github.com/drover-mesh/drover/test/workload"
)

// archive is a path on a site.
const archive = "/run/saved.tar.zst"

// The release makes a mesh of three servers and a plain node. The nodes are upgraded one by one, and one goes back,
// while a client counts in a Redis over one TCP connection. At the end the mesh's feature level is raised.
func TestRollingUpgrade(t *testing.T) {
	old, current := openBinary(t, *oldPath), openBinary(t, *newPath)
	require.NotEqual(t, old.version, current.version, "the test tells the two builds apart by their versions")
	image, err := workload.Image(t.Context(), func(line string) { t.Log(line) }, "redis-server")
	require.NoError(t, err)
	logging.Disable() // the Redis client logs each time that it may not open a second connection
	m := newMesh(t, 5, current)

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
	m.requireUpgradeRefused("fra", "ams", "nyc", "sin")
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
	m.requireUpgradeRefused("ams", "nyc")

	m.step("the feature level rises once every node has the new version")
	m.replace("nyc", current)
	m.await(func(t *assert.CollectT, _ *api.Client, status api.Status) {
		require.True(t, status.UpgradeAvailable, "as %s sees it", status.Node)
		require.Zero(t, status.FeatureLevel, "it must not rise by itself")
	})
	m.run("sin", "mesh", "upgrade")
	m.await(func(t *assert.CollectT, _ *api.Client, status api.Status) {
		require.EqualValues(t, state.MaxFeatureLevel, status.FeatureLevel, "as %s sees it", status.Node)
	})

	m.step("the release can no longer join; the new version can, with the same token")
	join := m.invite("ams")
	m.install("syd", old)
	_, err = m.try("syd", nil, join...)
	require.ErrorContains(t, err, "node syd is too old")
	m.add("syd", current, join...)
	c.move("sin", "syd", "pre-copy")

	c.requireNothingLost()
	m.requireNoCrash()
}

// requireUpgradeRefused requires that drover mesh upgrade on a node is refused, and names exactly the old nodes.
func (m *mesh) requireUpgradeRefused(on string, old ...string) {
	m.t.Helper()
	m.await(func(t *assert.CollectT, _ *api.Client, status api.Status) {
		if !slices.Contains(old, status.Node) {
			require.Equal(t, old, status.NodesToUpgrade, "as %s sees it", status.Node)
		}
	})
	_, err := m.try(on, nil, "mesh", "upgrade")
	var exit *exec.ExitError
	require.ErrorAs(m.t, err, &exit)
	require.Equal(m.t, 6, exit.ExitCode(), err)
	words := strings.FieldsFunc(err.Error(), func(r rune) bool { return !unicode.IsLetter(r) })
	for site := range m.members {
		require.Equal(m.t, slices.Contains(old, site), slices.Contains(words, site), "whether it names %s: %v", site, err)
	}
	m.t.Logf("refused: %v", err)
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
