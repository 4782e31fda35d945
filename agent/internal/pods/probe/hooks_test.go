package probe

import (
	"context"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/node/events/eventstest"
	"github.com/drover-mesh/drover/agent/pod"
)

func TestPreStopReportsOnlyAHookThatDidNotFinish(t *testing.T) {
	paths := make(chan string, 1)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		paths <- r.URL.Path
		w.WriteHeader(http.StatusServiceUnavailable)
	}))
	defer server.Close()
	addr := netip.MustParseAddrPort(server.Listener.Addr().String())
	m, spec := &Manager{Events: eventstest.NewLog(t)}, pod.Spec{Name: "web", Address: addr.Addr()}
	m.PreStop(t.Context(), spec, "answers", &pod.Hook{HTTP: &pod.HTTPProbe{Scheme: "http", Port: int(addr.Port()), Path: "/drain"}})
	require.Equal(t, "/drain", <-paths)

	exited, cancel := context.WithCancel(t.Context())
	cancel()
	m.PreStop(exited, spec, "exits", &pod.Hook{Sleep: time.Hour})
	late, cancel := context.WithTimeout(t.Context(), 0)
	defer cancel()
	m.PreStop(late, spec, "slow", &pod.Hook{Sleep: time.Hour})
	emitted := eventstest.Emitted(m.Events)
	require.Len(t, emitted, 1)
	require.Regexp(t, "FailedPreStopHook web.*container slow failed: it did not finish in time", emitted[0])
}
