//go:build upgrade

package upgrade

import (
	"context"

	"github.com/redis/go-redis/v9/logging"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/test/lab"
	"github.com/drover-mesh/drover/test/workload"
)

var modes = []string{"pre-copy", "stop-copy", "post-copy", "hybrid"}

// loadRedis gives the mesh the image redis.
func (m *mesh) loadRedis() {
	m.t.Helper()
	image, err := workload.Image(m.t.Context(), func(line string) { m.t.Log(line) }, "redis-server")
	require.NoError(m.t, err)
	m.feed("ams", read(m.t, image), "image", "load", "redis", "-")
}

// redis runs a command in a Redis pod through ams, once that listens, and requires the answer.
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

// client counts in a Redis pod from outside the mesh. It never reconnects.
type client struct {
	mesh    *mesh
	pod     string
	counter *workload.Counter
}

func (m *mesh) connect(pod, address string) client {
	m.t.Helper()
	ctx, cancel := context.WithTimeout(m.t.Context(), timeout)
	defer cancel()
	logging.Disable() // the Redis client logs each time that it may not open a second connection
	counter, err := workload.NewCounter(ctx, m.Dialer(lab.ClientSite), address)
	require.NoError(m.t, err)
	m.t.Cleanup(func() { _ = counter.Close() })
	require.NoError(m.t, counter.Fill(ctx, 4<<20))
	counter.Start()
	return client{m, pod, counter}
}

// move moves the pod with the binary of its source, and waits until every node agrees that the move is over.
func (c client) move(from, to, mode string, flags ...string) {
	m := c.mesh
	m.t.Helper()
	report := decode[api.Report](m.t, m.run(from, append([]string{"migrate", c.pod, "--to", to, "--mode", mode, "-o", "json"}, flags...)...))
	require.Equal(m.t, []string{from, to, mode}, []string{report.From, report.To, report.Mode})
	m.awaitRunning(c.pod, to)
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
