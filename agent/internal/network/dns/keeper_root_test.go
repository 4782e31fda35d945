//go:build root

package dns

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/miekg/dns"
	"github.com/stretchr/testify/require"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/agent/internal/network/catalog"
	"github.com/drover-mesh/drover/agent/internal/sys/detached"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/test/isolation"
)

const resolverAddr = "169.254.1.53:53"

// The tests have a network namespace with nothing but loopback. The resolver's resolv.conf is beside its lock.
func TestMain(m *testing.M) {
	isolation.Main(m, "dns", func(string) int {
		lock := os.Args[len(os.Args)-1]
		if err := Run(context.Background(), lock, filepath.Join(filepath.Dir(lock), "resolv.conf")); err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
		return 0
	})
}

func newRunDir(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	t.Cleanup(func() {
		for range 2 {
			require.NoError(t, Remove(context.Background(), dir))
		}
		_, err := netlink.RouteGet(net.ParseIP("169.254.1.53"))
		require.ErrorIs(t, err, unix.ENETUNREACH)
	})
	return dir
}

// keep stands for an agent. It returns once that agent's resolver has taken over.
func keep(t *testing.T, dir string) (stop func()) {
	t.Helper()
	old, err := holder(lockIn(dir))
	require.NoError(t, err)
	k := &Keeper{
		RunDir: dir, Detach: []string{"env", isolation.Environ("resolver")}, State: meshAt(t, state.LevelNetwork, true),
		Catalog: func(state.View) catalog.Catalog { return shop() }, Log: slog.New(slog.DiscardHandler),
	}
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { k.Run(ctx) })
	t.Cleanup(running.Wait)
	awaitOther(t, dir, old)
	return func() { cancel(); running.Wait() }
}

func awaitOther(t *testing.T, dir string, old int) {
	t.Helper()
	require.Eventually(t, func() bool {
		pid, _ := holder(lockIn(dir))
		return pid != 0 && pid != old
	}, time.Minute, time.Millisecond)
}

func TestNoQueryIsLostWhenAgentOrResolverRestarts(t *testing.T) {
	dir := newRunDir(t)
	stop := keep(t, dir)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	failed := make(chan error, 2)
	for _, network := range []string{"udp", "tcp"} {
		go func() {
			var err error
			for tick := time.Tick(time.Millisecond); err == nil && ctx.Err() == nil; <-tick {
				_, _, err = (&dns.Client{Net: network, Timeout: time.Minute}).Exchange(question("web"+svc, dns.TypeA), resolverAddr)
			}
			failed <- err
		}()
	}
	for range 3 {
		stop()
		require.NotEmpty(t, ask(t, "udp", resolverAddr, question("web"+svc, dns.TypeA)).Answer, "without an agent")
		old, err := holder(lockIn(dir))
		require.NoError(t, err)
		stop = keep(t, dir)
		require.NoError(t, detached.Wait(ctx, old))
	}
	cancel()
	require.NoError(t, <-failed)
	require.NoError(t, <-failed)

	killed, err := signalHolder(lockIn(dir), unix.SIGKILL)
	require.NoError(t, err)
	require.NoError(t, detached.Wait(t.Context(), killed))
	require.NotEmpty(t, ask(t, "udp", resolverAddr, question("web"+svc, dns.TypeA)).Answer)
	awaitOther(t, dir, killed)
}

func TestGlibcAndGoResolveNames(t *testing.T) {
	dir := newRunDir(t)
	agenttest.Run(t, "ip", "address", "replace", "192.0.2.53/32", "dev", "lo")
	upstream(t, "udp", "192.0.2.53:53", knowsPay)
	etc := t.TempDir()
	for in, text := range map[string]string{
		dir: "nameserver 192.0.2.53\n",
		etc: "nameserver 169.254.1.53\nsearch shop.svc.cluster.local svc.cluster.local cluster.local\noptions ndots:5\n",
	} {
		require.NoError(t, os.WriteFile(filepath.Join(in, "resolv.conf"), []byte(text), 0o600))
	}
	require.NoError(t, unix.Mount(etc, "/etc", "", unix.MS_BIND, ""))
	t.Cleanup(func() { require.NoError(t, unix.Unmount("/etc", unix.MNT_DETACH)) })
	keep(t, dir)
	goResolver := &net.Resolver{PreferGo: true}
	for name, want := range map[string]string{
		"web": "10.87.0.9", "www.shop": "10.87.0.9", "db-0.db": "fd00::2", "tool": "10.88.0.3", "pay": "192.0.2.7", "pay.test": "192.0.2.7",
	} {
		out, err := exec.CommandContext(t.Context(), "getent", "-s", "dns", "hosts", name).Output()
		require.NoError(t, err, name)
		require.Contains(t, string(out), want)
		addrs, err := goResolver.LookupHost(t.Context(), name)
		require.NoError(t, err)
		require.Contains(t, addrs, want)
	}
	_, servers, err := goResolver.LookupSRV(t.Context(), "sql", "tcp", "db")
	require.NoError(t, err)
	require.Len(t, servers, 2)
}

func TestOccupiedPortNamesTheFix(t *testing.T) {
	upstream(t, "udp", "0.0.0.0:53", knowsPay)
	_, err := openSockets(lockIn(t.TempDir()))
	require.ErrorContains(t, err, "bind-interfaces")
}
