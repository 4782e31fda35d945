package api_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/api/apitest"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/agent/api/v1/droverv1connect"
)

// inProcess is an HTTP client that needs no socket.
type inProcess struct{ http.Handler }

func (h inProcess) Do(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w.Result(), nil
}

// roundTrips serves the first of nodes, and returns a function that asks it for the round trips.
func roundTrips(t *testing.T, nodes []api.Node, dial func(ctx context.Context, node string) (net.Conn, error)) func() []string {
	peers := api.PeerClient(dial)
	t.Cleanup(peers.CloseIdleConnections)
	handler := api.NewHandler(&apitest.Backend{Nodes: nodes}, api.HandlerConfig{Node: nodes[0].Name, Peers: peers, Log: slog.New(slog.DiscardHandler)})
	return func() (pairs []string) {
		resp, err := droverv1connect.NewSitesClient(inProcess{handler}, "http://agent").RoundTrips(t.Context(), &droverv1.RoundTripsRequest{})
		require.NoError(t, err)
		for _, r := range resp.GetRoundTrips() {
			pairs = append(pairs, fmt.Sprint(r.GetA(), "-", r.GetB(), " ", r.GetRttMs()))
		}
		return pairs
	}
}

func TestRoundTripsMergeOneNodePerSite(t *testing.T) {
	view := func(rtts ...float64) []api.Node {
		nodes := []api.Node{
			{Name: "ams-1", Site: "ams"}, {Name: "ams-2", Site: "ams"}, {Name: "fra-1", Site: "fra"}, {Name: "fra-2", Site: "fra"}, {Name: "nyc-1", Site: "nyc"},
		}
		for i := range nodes {
			nodes[i].State, nodes[i].RTTms = api.NodeAlive, rtts[i]
		}
		return append(nodes, api.Node{Name: "sin-1", Site: "sin", State: api.NodeDead, RTTms: 170})
	}
	fra := apitest.Serve(t, &apitest.Backend{Node: "fra-1", Nodes: view(9, 8, 0, 1, 85)}, nil)
	ask := roundTrips(t, view(0, 1, 10, 12, 80), func(ctx context.Context, node string) (net.Conn, error) {
		if node == "fra-1" {
			return new(net.Dialer).DialContext(ctx, "unix", fra)
		}
		if node != "nyc-1" {
			t.Errorf("asked %s", node)
		}
		return nil, errors.New("the link is down")
	})
	require.Equal(t, []string{"ams-fra 8", "ams-nyc 80", "fra-nyc 85"}, ask())
}

func TestRoundTripsAreBoundedAndCached(t *testing.T) {
	var nodes []api.Node
	for i := range 100 {
		nodes = append(nodes, api.Node{Name: fmt.Sprint("node-", i), Site: fmt.Sprint("site-", i), State: api.NodeAlive, RTTms: float64(i)})
	}
	synctest.Test(t, func(t *testing.T) { // on the real clock, a starved process can miss the deadline for asking
		var dials atomic.Int32
		ask := roundTrips(t, nodes, func(context.Context, string) (net.Conn, error) {
			dials.Add(1)
			return nil, errors.New("the link is down")
		})
		require.Len(t, ask(), 99)
		require.Len(t, ask(), 99)
		require.EqualValues(t, 31, dials.Load())
		time.Sleep(time.Hour)
		require.Len(t, ask(), 99)
		require.EqualValues(t, 2*31, dials.Load())
	})
}
