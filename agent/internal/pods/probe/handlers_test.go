package probe

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/pod"
)

// probeHandler runs an HTTP probe against a handler.
func probeHandler(t *testing.T, timeout time.Duration, handler http.HandlerFunc, headers ...pod.Header) error {
	t.Helper()
	server := httptest.NewServer(handler)
	defer server.Close()
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	addr := server.Listener.Addr().(*net.TCPAddr)
	return probeHTTP(ctx, new(net.Dialer).DialContext, &pod.HTTPProbe{Scheme: "http", Port: addr.Port, Path: "/", Headers: headers}, addr.IP.String())
}

func TestHTTPProbeSendsTheKubeletsHeaders(t *testing.T) {
	sent := func(headers ...pod.Header) http.Header {
		got := make(chan http.Header, 1)
		require.NoError(t, probeHandler(t, time.Minute, func(_ http.ResponseWriter, r *http.Request) { got <- r.Header }, headers...))
		return <-got
	}
	require.Equal(t, http.Header{"Connection": {"close"}, "User-Agent": {"drover-probe"}, "Accept": {"*/*"}}, sent())
	require.Equal(t, http.Header{"Connection": {"close"}, "User-Agent": {"mine"}, "Accept": {"text/plain"}},
		sent(pod.Header{Name: "user-agent", Value: "mine"}, pod.Header{Name: "Accept", Value: "text/plain"}))
	require.Equal(t, http.Header{"Connection": {"close"}}, sent(pod.Header{Name: "User-Agent"}, pod.Header{Name: "Accept"}))
}

func TestHTTPProbeReadsTheStartOfTheBody(t *testing.T) {
	stallAfter := func(bytes int) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			w.Write(make([]byte, bytes))
			http.NewResponseController(w).Flush()
			<-r.Context().Done()
		}
	}
	require.ErrorIs(t, probeHandler(t, 200*time.Millisecond, stallAfter(1)), context.DeadlineExceeded)
	require.NoError(t, probeHandler(t, time.Minute, stallAfter(10<<10)))
}

func TestHTTPProbeStopsAfterTenRedirects(t *testing.T) {
	var requests atomic.Int32
	err := probeHandler(t, time.Minute, func(w http.ResponseWriter, r *http.Request) {
		if requests.Add(1) < 100 {
			http.Redirect(w, r, "/", http.StatusFound)
		}
	})
	require.ErrorContains(t, err, "stopped after 10 redirects")
	require.EqualValues(t, 10, requests.Load())
}
