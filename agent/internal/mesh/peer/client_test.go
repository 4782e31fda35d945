package peer

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/mesh/frame"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/transport"
	"github.com/drover-mesh/drover/transport/wire"
)

// nodePair is a mesh in which ams can call fra.
type nodePair struct {
	t   *testing.T
	dir string
	fra netip.AddrPort // stays the same when fra restarts
}

func newNodePair(t *testing.T) *nodePair {
	p := &nodePair{t: t, dir: t.TempDir()}
	require.NoError(t, transport.InitMesh(p.dir, "test", []string{"ams", "fra"}))
	return p
}

func (p *nodePair) listen(node string) *transport.Transport {
	id, err := transport.LoadIdentity(filepath.Join(p.dir, node))
	require.NoError(p.t, err)
	addr := netip.MustParseAddrPort("127.0.0.1:0")
	if node == "fra" && p.fra.IsValid() {
		addr = p.fra
	}
	tr, err := transport.Listen(transport.Config{
		Addr: addr, Identity: id, Log: slog.New(slog.DiscardHandler),
		Resolve: func(string) (netip.AddrPort, error) { return p.fra, nil },
	})
	require.NoError(p.t, err)
	p.t.Cleanup(func() { _ = tr.Close() })
	if node == "fra" && !p.fra.IsValid() {
		p.fra = tr.Addr()
	}
	return tr
}

// If the target's agent restarts during a preflight request, the request is sent again to the new agent.
func TestPreflightRetriesAfterAgentRestart(t *testing.T) {
	nodes := newNodePair(t)
	before := nodes.listen("fra")
	first := before.Listener(transport.Move)

	respond := func(l net.Listener) error {
		conn, err := l.Accept()
		if err != nil {
			return err
		}
		defer conn.Close()
		if _, err := wire.ReadMessage(conn, frame.MaxMessage); err != nil {
			return err
		}
		return wire.WriteMessage(conn, frame.Response, response{Offer: &migrate.Offer{Note: "welcome"}})
	}
	served := make(chan error, 1)
	go func() {
		err := respond(first)
		if _, acceptErr := first.Accept(); err == nil {
			err = acceptErr
		}
		_ = before.Close()
		after := nodes.listen("fra").Listener(transport.Move)
		served <- errors.Join(err, respond(after))
	}()
	p := Client{Node: "fra", Transport: nodes.listen("ams")}
	for range 2 {
		offer, err := p.Preflight(t.Context(), migrate.Plan{ID: "m1", Pod: state.Pod{Name: "redis"}}, migrate.Facts{})
		require.NoError(t, err)
		require.Equal(t, "welcome", offer.Note)
	}
	require.NoError(t, <-served)
}

func TestCallThatIsGivenUpSaysWhy(t *testing.T) {
	nodes := newNodePair(t)
	requests := nodes.listen("fra").Listener(transport.Move)
	ctx, giveUp := context.WithCancelCause(t.Context())
	go func() {
		defer giveUp(errors.New("it took too long"))
		if conn, err := requests.Accept(); err == nil {
			_, _ = wire.ReadMessage(conn, frame.MaxMessage)
		}
	}()
	_, err := Client{Node: "fra", Transport: nodes.listen("ams")}.Token(ctx, "u1")
	require.EqualError(t, err, "gave up the request: it took too long")
}
