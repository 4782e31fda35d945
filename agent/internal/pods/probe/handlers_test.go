package probe

import (
	"context"
	"io"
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
	return probeHTTP(ctx, new(net.Dialer).DialContext, &pod.HTTPProbe{Scheme: "http", Port: addr.Port, Path: "/", Headers: headers}, addr.IP.String(), io.Discard)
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

func TestHTTPProbeKeepsOnlyThePodsOwnResponse(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, "no database", http.StatusServiceUnavailable)
	}))
	defer server.Close()
	at := server.Listener.Addr().(*net.TCPAddr)
	kept := func(host, podAddr string) string {
		var out output
		require.ErrorContains(t, probeHTTP(t.Context(), new(net.Dialer).DialContext, &pod.HTTPProbe{Scheme: "http", Host: host, Port: at.Port, Path: "/"}, podAddr, &out), "503")
		return string(out)
	}
	require.Equal(t, "no database\n", kept("", at.IP.String()))
	require.Empty(t, kept(at.IP.String(), "127.0.0.2"))
}
