package serving

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/api/apitest"
	rpc "github.com/drover-mesh/drover/agent/api/v1/droverv1connect"
	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/agent/internal/audit"
	"github.com/drover-mesh/drover/agent/internal/authz"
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

// The guard stands at the plain node fra, which runs the pod "plain". ams is the server.
func TestGuard(t *testing.T) {
	log, quiet := make(entries, 100), slog.New(slog.DiscardHandler)
	g := &guard{
		self: "fra", methods: authz.Methods(), state: fixedState{agenttest.ThreeNodes(t).Machine}, audit: log,
		trusts: func(node string) bool { return node == "ams" }, facts: func(context.Context) authz.Facts { return authz.Facts{} },
	}
	delete(g.methods, rpc.NodesListProcedure)
	ran := make(chan struct{}, 10)
	handler := api.NewHandler(&apitest.Backend{
		Node: "fra", Pods: []api.Pod{{Name: "plain", Node: "fra"}},
		OnExec: func(context.Context, api.Exec) (int, error) { ran <- struct{}{}; return 0, nil },
		OnRun: func(m []byte, _ string) (api.Pod, error) {
			return api.Pod{}, api.Errorf(api.InvalidArgument, "", "%s", m)
		},
	}, api.HandlerConfig{Node: "fra", Log: quiet, Guard: g})
	from := func(node string) *api.Client {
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
		go func() { served <- api.Serve(t.Context(), ln, handler, quiet) }()
		t.Cleanup(func() { peers.CloseIdleConnections(); assert.NoError(t, <-served) })
		return api.NewPeerClient(peers, "ams", "fra") // the name in the header proves nothing
	}
	ctx, server, other, local := api.OnBehalfOf(t.Context(), "user:ann"), from("ams"), from("nyc"), from("")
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
