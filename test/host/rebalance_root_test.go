//go:build root

package host

import (
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/test/workload"
)

// boundPair is a Redis, and a pod that must stay near it. The argument adds annotations to both.
const boundPair = `
apiVersion: v1
kind: Pod
metadata: {name: redis, annotations: {drover.dev/sites: "ams,fra,nyc", %[1]s}}
spec: {nodeName: nyc, containers: [{name: main, image: redis, command: [redis-server, --protected-mode, "no", --save, ""]}]}
---
apiVersion: v1
kind: Pod
metadata: {name: cache, annotations: {drover.dev/max-latency: pod/redis=10ms, %[1]s}}
spec: {nodeName: nyc, containers: [{name: main, image: redis, command: [redis-server, --save, ""]}]}
`

// The mesh is strict, so sin moves the pods of plain nodes.
func TestPodsFollowTheirClients(t *testing.T) {
	t.Parallel()
	m := &mesh{name: followName, server: "sin"}
	t.Cleanup(func() {
		if t.Failed() {
			m.keepLogs()
		}
		require.NoError(t, m.end())
	})
	m.start(t)
	for _, site := range m.Sites() {
		m.inSite(t, site.Name, `printf 'trafficWindow: 4s\nrebalance: {sustain: 3s, cooldown: 2s}\n' >> /etc/drover/agent.yaml`)
	}
	m.kill(t, "ams", "fra", "nyc", "sin")
	m.awaitWhole(t)
	apply := func(annotation string) {
		m.inSite(t, "sin", "echo '"+fmt.Sprintf(boundPair, annotation)+"' | drover apply --wait -f -")
	}
	awaitOutput := func(want string, args ...string) {
		eventually(t, want, func() error {
			stdout, stderr, _ := m.drover(t, "sin", args...)
			if !strings.Contains(strings.Join(strings.Fields(stdout), " "), want) {
				return errors.New(stdout + stderr)
			}
			t.Log(stdout)
			return nil
		})
	}
	apply("")
	redis := m.awaitSettled(t, "redis")
	clientAt := func(site string) *workload.Counter {
		c, err := workload.NewCounter(t.Context(), m.Dialer(site), net.JoinHostPort(redis.Address, "6379"))
		require.NoError(t, err)
		c.Start()
		return c
	}
	for to, why := range map[string]string{"sin": "drover.dev/sites allows only", "fra": "drover.dev/max-latency allows 10ms"} {
		_, err := m.migrate(t.Context(), t, "sin", "redis", to)
		require.ErrorContains(t, err, why)
	}

	m.do(t, "sin", "pod", "sleep", "cache")
	client := clientAt("fra")
	awaitOutput("redis nyc fra", "rebalance")
	t.Log(m.do(t, "sin", "rebalance", "--apply"))
	cache := m.awaitSettled(t, "cache")
	require.Equal(t, "Sleeping on fra", cache.Status+" on "+cache.Node)
	require.Contains(t, m.do(t, "sin", "rebalance", "--apply", "-o", "json"), `"moved": 0`)
	m.requireUnharmed(t, client)

	m.do(t, "sin", "pod", "exec", "redis", "--", "redis-cli", "flushall")
	client = clientAt("ams")
	apply("drover.dev/rebalance: auto")
	awaitOutput("moved from fra to ams in a group of 2", "events")
	require.Equal(t, redis.Epoch+2, m.awaitSettled(t, "redis").Epoch)
	m.do(t, "sin", "pod", "rm", "cache")
	awaitOutput("nyc clients -", "pod", "explain", "redis")
	m.requireUnharmed(t, client)
}
