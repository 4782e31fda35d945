//go:build root

package host

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/test/lab"
	"github.com/drover-mesh/drover/test/workload"
)

// outsideServer accepts the keys of Redis's MIGRATE at the client site. It reports the source of each connection.
func (m *mesh) outsideServer(t *testing.T) (address netip.AddrPort, sources chan string) {
	t.Helper()
	site, err := m.Site(lab.ClientSite)
	require.NoError(t, err)
	var l net.Listener
	require.NoError(t, m.InNetwork(lab.ClientSite, func() (err error) { l, err = net.Listen("tcp4", site.Address.String()+":0"); return err }))
	t.Cleanup(func() { _ = l.Close() })
	sources = make(chan string, 100)
	go func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			context.AfterFunc(t.Context(), func() { _ = c.Close() })
			sources <- netip.MustParseAddrPort(c.RemoteAddr().String()).Addr().String()
			go func() {
				for lines := bufio.NewScanner(c); lines.Scan(); {
					if command := lines.Text(); command == "SELECT" || command == "RESTORE" {
						fmt.Fprint(c, "+OK\r\n")
					}
				}
			}()
		}
	}()
	return netip.MustParseAddrPort(l.Addr().String()), sources
}

// callOutside returns a function that makes a Redis send a key to a server. Redis keeps that connection while it is in use.
func (m *mesh) callOutside(t *testing.T, pod api.Pod, server netip.AddrPort) func() error {
	t.Helper()
	var c net.Conn
	eventually(t, "connecting to Redis", func() (err error) {
		c, err = m.Dialer(lab.ClientSite)(t.Context(), "tcp", fmt.Sprint(pod.Address, ":6379"))
		return err
	})
	t.Cleanup(func() { _ = c.Close() })
	replies := bufio.NewReader(c)
	return func() error {
		_ = c.SetDeadline(time.Now().Add(patience))
		fmt.Fprintf(c, "SET key 1\r\nMIGRATE %v %d key 0 60000 COPY\r\n", server.Addr(), server.Port())
		for range 2 {
			if reply, err := replies.ReadString('\n'); err != nil {
				return err
			} else if reply != "+OK\r\n" {
				return fmt.Errorf("the answer is %q", reply)
			}
		}
		return nil
	}
}

// The client site stands for the internet. The other overlays are tested in package flows.
func TestOutgoingConnectionsOutliveMoves(t *testing.T) {
	m := overlaid(t, egressName, state.WireGuard)
	eventually(t, "masquerading towards the client site", func() error {
		if _, stderr, exit := m.drover(t, "ams", "mesh", "network", "--no-masquerade", "169.254.0.0/16"); exit != 0 {
			return errors.New(stderr)
		}
		return nil
	})
	pod := m.run(t, "ams", workload.Redis)
	connect := func(from string) (call func() error, server netip.AddrPort, sources chan string) {
		server, sources = m.outsideServer(t)
		call = m.callOutside(t, pod, server)
		require.NoError(t, call())
		site, err := m.Site(from)
		require.NoError(t, err)
		require.Equal(t, site.Address.String(), <-sources)
		return call, server, sources
	}
	call, server, sources := connect("ams")
	calling, stop := context.WithCancel(t.Context())
	defer stop()
	var caller errgroup.Group
	caller.Go(func() (err error) {
		for err == nil && calling.Err() == nil {
			err = call()
		}
		return err
	})

	text := m.do(t, "fra", "node", "drain", "ams", "--to", "fra")
	require.Contains(t, text, "warning: 1 of the pod's TCP connections will keep passing through node ams")
	require.Contains(t, text, "redis: 1 outgoing and 0 incoming, such as with "+server.String())
	var report api.DrainReport
	require.NoError(t, json.Unmarshal([]byte(m.do(t, "fra", "node", "drain", "ams", "--dry-run", "-o", "json")), &report))
	require.Equal(t, []api.AnchoredPod{{Pod: "redis", Outgoing: 1, Peers: []string{server.String()}}}, report.Anchored)
	connect("fra")
	m.do(t, "fra", "node", "undrain", "ams")
	for _, to := range []string{"ams", "fra"} {
		m.do(t, "ams", "migrate", "redis", "--to", to)
	}
	for _, s := range m.Sites() {
		require.NoError(t, m.KeepAgent(t.Context(), s.Name, false))
		m.kill(t, s.Name)
	}
	stop()
	require.NoError(t, caller.Wait())
	require.NoError(t, call())
	require.Empty(t, sources, "Redis had to connect again")
	connect("fra")
}
