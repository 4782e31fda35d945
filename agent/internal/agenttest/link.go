package agenttest

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/transport"
)

// Link connects the nodes ams and eve to the node fra, with real transports on loopback. Only fra has the CA key.
type Link struct {
	From map[string]*transport.Transport // by node
	To   *transport.Transport
	// Cut makes all of them refuse new connections.
	Cut atomic.Bool
}

// NewLink returns a link that is closed when the test ends.
func NewLink(t *testing.T) *Link {
	dir := filepath.Join(t.TempDir(), "mesh")
	require.NoError(t, transport.InitMesh(dir, "test", []string{"ams", "fra", "eve"}))
	require.NoError(t, os.Rename(filepath.Join(dir, "ca.key"), filepath.Join(dir, "fra", "ca.key")))
	l := &Link{}
	var fra netip.AddrPort
	listen := func(node string) *transport.Transport {
		id, err := transport.LoadIdentity(filepath.Join(dir, node))
		require.NoError(t, err)
		tr, err := transport.Listen(transport.Config{
			Addr: netip.MustParseAddrPort("127.0.0.1:0"), Identity: id, Log: slog.New(slog.DiscardHandler),
			Revoked: func(string, uint64) string {
				if l.Cut.Load() {
					return "the link is cut"
				}
				return ""
			},
			Resolve: func(node string) (netip.AddrPort, error) {
				if node != "fra" {
					return netip.AddrPort{}, errors.New("no such node")
				}
				return fra, nil
			},
		})
		require.NoError(t, err)
		t.Cleanup(func() { _ = tr.Close() })
		return tr
	}
	l.To = listen("fra")
	fra = netip.MustParseAddrPort(l.To.Listener(transport.Move).Addr().String())
	l.From = map[string]*transport.Transport{"ams": listen("ams"), "eve": listen("eve")}
	return l
}

// Serve serves the streams of moves that reach fra, until the test ends.
func (l *Link) Serve(t *testing.T, serve func(context.Context, net.Listener) error) {
	var serving sync.WaitGroup
	for _, kind := range []transport.Kind{transport.Move, transport.Bulk, transport.Wide} {
		serving.Go(func() { _ = serve(t.Context(), l.To.Listener(kind)) })
	}
	t.Cleanup(serving.Wait)
}

// Break cuts the link and closes its open connections.
func (l *Link) Break() {
	l.Cut.Store(true)
	l.To.CloseRevoked()
}
