//go:build hosts

package hosts

import (
	"context"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/test/internal/resp"
	"github.com/drover-mesh/drover/test/workload"
)

// app is a Redis with a manifest in testdata, and the addresses at which its clients reach it.
type app struct{ name, nodePort, relay string }

var (
	bare = app{"bare", "10.77.0.1:30001", "10.77.0.1:7001"}
	web  = app{"web", "10.77.0.1:30002", "10.77.0.1:7002"}
	db   = app{"db", "10.77.0.1:30003", "10.77.0.1:7003"}
)

// noTimeout lets the test's own timeout end kubectl's wait.
const noTimeout = "--timeout=1h"

type kubePod struct{ name, node, address, restarts string }

// pod waits until exactly one Pod has that label, and it is ready.
func (c *cluster) pod(t *testing.T, label string) (p kubePod) {
	t.Helper()
	eventually(t, "one pod of "+label+" is ready", func() error {
		out, err := c.try(t.Context(), "kubectl", "wait", "pods", "--selector=app="+label, "--for=condition=Ready", "--timeout=10s",
			"--output=jsonpath={.metadata.name} {.spec.nodeName} {.status.podIP} {.status.containerStatuses[0].restartCount} ")
		if err != nil {
			return err
		}
		f := strings.Fields(out)
		if len(f) != 4 {
			return fmt.Errorf("there are %q", out)
		}
		p = kubePod{f[0], f[1], f[2], f[3]}
		return nil
	})
	return p
}

func (c *cluster) exec(t *testing.T, pod, script string) string {
	t.Helper()
	return c.kubectl(t, "exec", pod, "--", "sh", "-ec", script)
}

// confinement returns the distinct limits of the threads of the pod's first process, and those of its cgroup. The process of
// kubectl exec would show nothing, since the runtime gives each new process the right profile.
func (c *cluster) confinement(t *testing.T, label string) string {
	t.Helper()
	return c.exec(t, c.pod(t, label).name, `set -o pipefail
cat /proc/1/task/*/attr/current | sort -u
grep -hE '^(Uid|Seccomp|NoNewPrivs|Cap...):' /proc/1/task/*/status | sort -u
cat /proc/1/cgroup /sys/fs/cgroup/memory.max /sys/fs/cgroup/cpu.max`)
}

// confined matches a confinement in which every thread has containerd's AppArmor profile.
const confined = `^cri-containerd\.apparmor\.d \(enforce\)\nCap`

// redis repeats an idempotent command, each time on a new connection, until it is answered.
func (c *cluster) redis(t *testing.T, address string, command ...string) (answer int64) {
	t.Helper()
	eventually(t, "a Redis answers at "+address, func() error {
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		conn, err := c.network.dial(ctx, "tcp", address)
		if err != nil {
			return err
		}
		context.AfterFunc(ctx, func() { conn.Close() })
		answer, err = resp.New(conn).Do(command...)
		return err
	})
	return answer
}

// start runs an app on the first node, with its clients.
func (c *cluster) start(t *testing.T, a app) {
	t.Helper()
	c.apply(t, a.name)
	require.Equal(t, c.h1.name, c.pod(t, a.name).node)
	c.connect(t, a)
}

// connect starts two clients that count over one connection each: from outside to the NodePort, and from a pod to the ClusterIP.
func (c *cluster) connect(t *testing.T, a app) {
	t.Helper()
	dial := func(ctx context.Context, protocol, address string) (net.Conn, error) {
		conn, err := c.network.dial(ctx, protocol, address)
		if err != nil {
			return nil, err
		}
		return paced{conn, time.Tick(slowdown * beat)}, nil
	}
	limit, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	c.redis(t, a.nodePort, "FLUSHALL") // of an earlier count
	c.redis(t, a.relay, "PING")
	for _, address := range []string{a.nodePort, a.relay} {
		counter, err := workload.NewCounter(limit, dial, address)
		require.NoError(t, err)
		counter.Start()
		c.clients[a] = append(c.clients[a], counter)
	}
}

// requireServing checks the clients' connections, and a new one.
func (c *cluster) requireServing(t *testing.T, a app) {
	t.Helper()
	require.NotEmpty(t, c.clients[a])
	for _, counter := range c.clients[a] {
		requireCounting(t, counter)
	}
	c.redis(t, a.relay, "PING")
}

// disconnect stops the clients, and checks that no increment was lost or doubled.
func (c *cluster) disconnect(t *testing.T, a app) {
	t.Helper()
	for _, counter := range c.clients[a] {
		stopCounting(t, counter)
	}
	delete(c.clients, a)
}
