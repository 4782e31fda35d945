//go:build root

package host

import (
	"cmp"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/test/lab"
)

// A Redis goes on after a checkpoint with its connections. Restored it is what it was then, on the same host, on another, and when it
// was removed meanwhile; who was connected hears that at once.
func TestCheckpoint(t *testing.T) {
	m := begin(t)
	redis, counter := m.redis(t, "ams", 4<<20)
	client := m.redisClient(t, lab.ClientSite, redis)
	set := func(what string) { require.NoError(t, client.Set(t.Context(), "what", what, 0).Err()) }
	set("noon")
	t.Log(m.do(t, "nyc", "checkpoint", "create", "redis", "--name", "noon"))
	m.requireUnharmed(t, counter)

	restored := func(node string, args ...string) {
		t.Helper()
		set("later")
		t.Log(m.do(t, "nyc", append([]string{"checkpoint", "restore", "noon"}, args...)...))
		pod := m.awaitSettled(t, "redis")
		require.Equal(t, node, pod.Node)
		require.Equal(t, redis.Address, pod.Address)
		require.Equal(t, "checkpoint", pod.Origin.Kind)
		eventually(t, "the Redis answers", func() error { return client.Ping(t.Context()).Err() })
		require.Equal(t, "noon", client.Get(t.Context(), "what").Val())
	}
	restored("ams")
	restored("fra", "--to", "fra")
	m.awaitGone(t, "ams", redis.UID)
	require.Contains(t, m.do(t, "ams", "pod", "get", "redis"), "From checkpoint:")

	file := filepath.Join(t.TempDir(), "noon.tar.zst")
	out, err := os.Create(file)
	require.NoError(t, err)
	require.NoError(t, m.clients["nyc"].ExportCheckpoint(t.Context(), "noon", out))
	requireInspectable(t, file, redis)
	_, err = out.Seek(0, 0)
	require.NoError(t, err)
	require.NoError(t, m.clients["ams"].RemovePod(t.Context(), "redis"))
	_, err = m.clients["nyc"].ImportCheckpoint(t.Context(), "again", "nyc", out)
	require.NoError(t, err)
	require.NoError(t, out.Close())
	pod, err := m.clients["ams"].RestoreCheckpoint(t.Context(), "again", "")
	require.NoError(t, err)
	require.Equal(t, "nyc", pod.Node)
	require.Equal(t, redis.Address, pod.Address)
	eventually(t, "the Redis answers", func() error { return client.Ping(t.Context()).Err() })
	require.Equal(t, "noon", client.Get(t.Context(), "what").Val())

	m.do(t, "ams", "checkpoint", "rm", "again", "noon", "noon") // ams and fra both have it
	all, err := m.clients["ams"].ListCheckpoints(t.Context(), false)
	require.NoError(t, err)
	require.Empty(t, all)
}

// requireInspectable has checkpointctl read the archive of a Redis.
func requireInspectable(t *testing.T, archive string, redis api.Pod) {
	t.Helper()
	cache, err := os.UserCacheDir()
	require.NoError(t, err)
	tools := cmp.Or(os.Getenv("TOOLS"), filepath.Join(cache, "drover/tools"))
	install := exec.CommandContext(t.Context(), "../../configs/deps.sh", "checkpointctl")
	install.Env = append(os.Environ(), "TOOLS="+tools)
	out, err := install.CombinedOutput()
	require.NoError(t, err, "%s", out)
	for command, shown := range map[string][]string{
		"show": {`redis +redis +\w+ +runc`},
		"inspect --all": {
			`Pod name: redis`, `Pages written: [1-9]`, `\[1\] +redis-server`, `\[REG 0\] +/dev/null`, `ESTABLISHED\)\] +` + redis.Address + `:6379`, `Destination: /dev/shm`,
		},
		"memparse":                       {`1 +redis-server +[\d.]+ MiB`},
		"memparse --pid 1 --search noon": {`[0-9a-f]{16} +noon`},
	} {
		out, err := exec.CommandContext(t.Context(), filepath.Join(tools, "checkpointctl"), append(strings.Fields(command), archive)...).CombinedOutput()
		require.NoError(t, err, "%s: %s", command, out)
		for _, pattern := range shown {
			require.Regexp(t, pattern, string(out), command)
		}
	}
}

// The agent is killed while the pod is frozen for a checkpoint, then while it waits to run from one, then when it runs from one and
// nobody has noted it. It goes on each time; and what it does once it runs is not undone.
func TestAgentIsKilledAtACheckpoint(t *testing.T) {
	m := begin(t)
	redis, counter := m.redis(t, "ams", 1<<20)
	client := m.redisClient(t, lab.ClientSite, redis)
	strike := func(point string, do func(c *api.Client) error) {
		t.Helper()
		met := m.meet(t, "ams", point, func() { m.kill(t, "ams") })
		err := do(m.clients["ams"])
		require.Error(t, err)
		require.True(t, met(), "%s: %v", point, err)
	}
	strike("checkpoint.dumped", func(c *api.Client) error { _, err := c.CreateCheckpoint(t.Context(), "redis", "noon"); return err })
	m.awaitSettled(t, "redis")
	m.requireUnharmed(t, counter)
	all, err := m.clients["ams"].ListCheckpoints(t.Context(), true)
	require.NoError(t, err)
	require.Empty(t, all, "half of one")

	require.NoError(t, client.Set(t.Context(), "what", "noon", 0).Err())
	_, err = m.clients["ams"].CreateCheckpoint(t.Context(), "redis", "noon")
	require.NoError(t, err)
	restore := func(c *api.Client) error { _, err := c.RestoreCheckpoint(t.Context(), "noon", ""); return err }
	for _, point := range []string{"checkpoint.gate", "checkpoint.resumed"} {
		require.NoError(t, client.Set(t.Context(), "what", "later", 0).Err())
		strike(point, restore)
		m.awaitSettled(t, "redis")
		eventually(t, "the Redis answers", func() error { return client.Ping(t.Context()).Err() })
		require.Equal(t, "noon", client.Get(t.Context(), "what").Val(), point)
	}
	require.NoError(t, m.clients["ams"].RemoveCheckpoint(t.Context(), "noon"))
}
