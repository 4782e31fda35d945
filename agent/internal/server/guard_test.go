package server

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/api/apitest"
	rpc "github.com/drover-mesh/drover/agent/api/v1/droverv1connect"
	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/agent/internal/mesh/audit"
	"github.com/drover-mesh/drover/agent/internal/mesh/authz"
	"github.com/drover-mesh/drover/state"
)

type fixedState struct{ *state.Machine }

func (fixedState) Sync(context.Context) error { return nil }

type entries chan audit.Entry

func (l entries) Record(e audit.Entry) error { l <- e; return nil }

func (l entries) take() (lines []string) {
	for len(l) > 0 {
		e := <-l
		lines = append(lines, fmt.Sprintf("%s|%s|%s|%s|%s", e.Who, e.For, e.Action, e.Object, e.Result))
	}
	return lines
}

// peerListener accepts connections as the transport does from a node.
type peerListener struct {
	net.Listener
	node string
}

type peerConn struct {
	net.Conn
	node string
}

func (c peerConn) Peer() string { return c.node }

func (l peerListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return peerConn{c, l.node}, err
}

// clientOf serves a handler to one client, which is that peer or else a local user.
func clientOf(t *testing.T, handler http.Handler, node string) *api.Client {
	socket := filepath.Join(t.TempDir(), "s")
	ln, err := api.ListenUnix(socket)
	require.NoError(t, err)
	if node != "" {
		ln = peerListener{ln, node}
	}
	peers := api.PeerClient(func(ctx context.Context, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", socket)
	})
	served := make(chan error)
	go func() { served <- api.Serve(t.Context(), ln, handler, slog.New(slog.DiscardHandler)) }()
	t.Cleanup(func() { peers.CloseIdleConnections(); assert.NoError(t, <-served) })
	return api.NewPeerClient(peers, "ams", "fra") // the name in the header proves nothing
}

// newGuard returns the guard of the plain node fra, which runs the pod "plain". ams is the server.
func newGuard(t *testing.T, log entries) *guard {
	return &guard{
		self: "fra", methods: authz.Methods(), state: fixedState{agenttest.ThreeNodes(t).Machine}, audit: log,
		trusts: func(node string) bool { return node == "ams" }, facts: func(context.Context) authz.Facts { return authz.Facts{} },
		catchUp: func(ctx context.Context) context.Context { return ctx },
	}
}

// A restarted node replays its Raft log. A handler that ran meanwhile would show pods that are long gone.
func TestRequestsWaitForARestartedNodeToCatchUp(t *testing.T) {
	var waits atomic.Int32
	g := newGuard(t, make(entries, 100))
	g.catchUp = func(ctx context.Context) context.Context { waits.Add(1); return ctx }
	handler := api.NewHandler(&apitest.Backend{
		Node: "fra", Pods: []api.Pod{{Name: "plain", Node: "fra"}},
		OnExec: func(context.Context, api.Exec) (int, error) { return int(waits.Swap(0)), nil },
	}, api.HandlerConfig{Node: "fra", Log: slog.New(slog.DiscardHandler), Guard: g})
	ctx, local, server := t.Context(), clientOf(t, handler, ""), clientOf(t, handler, "ams")

	_, err := local.ListPods(ctx, false)
	require.NoError(t, err)
	assert.EqualValues(t, 1, waits.Swap(0), "a user's read waits")

	earlier, err := server.Exec(ctx, api.Exec{Pod: "plain", Command: []string{"true"}, Stdout: io.Discard, Stderr: io.Discard})
	require.NoError(t, err)
	assert.Equal(t, 1, earlier, "a forwarded stream waits before its handler runs")

	_, err = local.GetStatus(ctx)
	require.NoError(t, err)
	assert.Zero(t, waits.Swap(0), "the status explains why a node does not catch up")

	_, err = server.ListPods(ctx, true)
	require.NoError(t, err)
	assert.Zero(t, waits.Swap(0), "agents poll each other with short timeouts")
}

func TestGuard(t *testing.T) {
	log, quiet := make(entries, 100), slog.New(slog.DiscardHandler)
	g := newGuard(t, log)
	delete(g.methods, rpc.NodesListProcedure)
	ran := make(chan struct{}, 10)
	handler := api.NewHandler(&apitest.Backend{
		Node: "fra", Pods: []api.Pod{{Name: "plain", Node: "fra"}},
		OnExec: func(context.Context, api.Exec) (int, error) { ran <- struct{}{}; return 0, nil },
		OnRun: func(m []byte, _ string) (api.Pod, error) {
			return api.Pod{}, api.Errorf(api.InvalidArgument, "", "%s", m)
		},
	}, api.HandlerConfig{Node: "fra", Log: quiet, Guard: g})
	ctx := api.OnBehalfOf(t.Context(), "user:ann")
	server, other, local := clientOf(t, handler, "ams"), clientOf(t, handler, "nyc"), clientOf(t, handler, "")
	exec := func(c *api.Client) error {
		_, err := c.Exec(ctx, api.Exec{Pod: "plain", Command: []string{"secret"}, Stdout: io.Discard, Stderr: io.Discard})
		return err
	}

	_, imported := other.ImportCheckpoint(ctx, "c", "", strings.NewReader("x"))
	for _, err := range []error{imported, exec(other), other.ExportCheckpoint(ctx, "c", io.Discard), other.StartPod(ctx, "plain")} {
		require.Error(t, err)
		require.Equal(t, api.PermissionDenied, api.AsError(err).Code, err)
	}
	require.Empty(t, ran)
	require.Equal(t, []string{
		"node:nyc||Checkpoints/Import|name c|denied", "node:nyc||Containers/Exec|pod plain|denied",
		"node:nyc||Checkpoints/Export|name c|denied", "node:nyc||Pods/Start|name plain|denied",
	}, log.take(), "each kind of stream is checked")

	_, err := other.ListPods(ctx, true)
	require.NoError(t, err)
	require.Empty(t, log.take(), "routine reads of nodes are not recorded")

	_, err = server.RunPod(ctx, []byte("secret"), "fra")
	require.ErrorContains(t, err, "secret")
	require.Len(t, log, 2)
	started, failed := <-log, <-log
	require.Equal(t, []string{"user:ann", started.Request, "invalid_argument"}, []string{failed.For, failed.Request, failed.Reason})

	_, err = server.ListNodes(ctx)
	require.ErrorContains(t, err, "no rule allows Nodes/List")

	req, resp := httptest.NewRequestWithContext(ctx, "POST", rpc.PodsListProcedure, strings.NewReader("{}")), httptest.NewRecorder()
	req.Header.Set("Content-Type", "application/json")
	handler.ServeHTTP(resp, req)
	require.Contains(t, resp.Body.String(), "does not prove who is calling")

	require.NoError(t, exec(local))
	require.Contains(t, log.take(), fmt.Sprintf("uid:%d@fra||Containers/Exec|pod plain|started", os.Getuid()))
}

func TestAClaimedCheckpointGetsNoPod(t *testing.T) {
	v := agenttest.ThreeNodes(t, "other").Machine.View()
	source := func(target string, copies ...api.Checkpoint) string {
		c, err := restoreSource(v, copies, target, func(node string) bool { return node == "ams" })
		if err != nil {
			return err.Error()
		}
		return c.Node
	}
	claimed := api.Checkpoint{Pod: "plain", Node: "nyc"}
	for _, target := range []string{"", "ams", "nyc"} {
		assert.Contains(t, source(target, claimed), "only plain nodes that do not run its pod")
		assert.Equal(t, "fra", source(target, claimed, api.Checkpoint{Pod: "plain", Node: "fra"}))
		assert.Equal(t, "ams", source(target, claimed, api.Checkpoint{Pod: "plain", Node: "ams"}))
		assert.Contains(t, source(target, claimed, api.Checkpoint{Pod: "other", Node: "ams"}), "several pods")
	}
	assert.Contains(t, source("nyc", api.Checkpoint{Pod: "gone", Node: "ams"}), "only servers recreate")
	assert.Contains(t, source("ams", api.Checkpoint{Pod: "gone", Node: "nyc"}), "only plain nodes")
	assert.Equal(t, "ams", source("", api.Checkpoint{Pod: "gone", Node: "ams"}))
}
