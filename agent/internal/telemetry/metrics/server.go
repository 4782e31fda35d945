package metrics

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"syscall"
	"time"

	"golang.org/x/net/netutil"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/internal/task"
)

// The endpoints have no authentication, so a client must not be able to use up the agent's descriptors or CPU.
const (
	maxScrapes     = 4 // at a time; more get the status 503
	maxConnections = 128
	maxHeaderBytes = 16 << 10
	requestTimeout = 10 * time.Second // for reading a request, and again for collecting the metrics
	idleTimeout    = 2 * time.Minute  // longer than the usual scrape intervals
)

// listen binds addr. It returns nil if addr is unset.
func listen(addr netip.AddrPort) (net.Listener, error) {
	if !addr.IsValid() {
		return nil, nil
	}
	network := "tcp"
	if addr.Addr().Is4() {
		network = "tcp4" // with "tcp", 0.0.0.0 would include IPv6
	}
	listener, err := net.Listen(network, addr.String())
	what := "serving metrics on " + addr.String()
	switch {
	case errors.Is(err, syscall.EADDRINUSE):
		return nil, api.Errorf(api.FailedPrecondition, what, "the port is in use").
			WithCure(fmt.Sprintf("set metrics.listen to another port, or stop the program that ss -ltnp 'sport = %d' shows", addr.Port()))
	case errors.Is(err, syscall.EADDRNOTAVAIL):
		return nil, api.Errorf(api.FailedPrecondition, what, "this host does not have that address").
			WithCure("set metrics.listen to an address that ip address shows")
	case err != nil:
		return nil, fmt.Errorf("%s: %w", what, err)
	}
	return netutil.LimitListener(listener, maxConnections), nil
}

// Beside returns a handler that serves the metrics, and passes all other requests to next.
func (s *Service) Beside(next http.Handler) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("/", next)
	mux.Handle("GET "+api.MetricsPath, s.handler)
	return mux
}

// serve answers requests on metrics.listen until ctx ends. Requests in flight are cut off then.
func (s *Service) serve(ctx context.Context) error {
	mux := http.NewServeMux()
	mux.Handle("GET "+api.MetricsPath, s.handler)
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, r *http.Request) { answer(w, s.health.whyNotAlive(r.Context())) })
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, _ *http.Request) { answer(w, s.health.whyNotReady()) })
	mux.HandleFunc("GET /{$}", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintln(w, "This drover agent serves /metrics, /healthz and /readyz.")
	})
	server := &http.Server{
		Handler: mux, MaxHeaderBytes: maxHeaderBytes, ReadTimeout: requestTimeout, WriteTimeout: 2 * requestTimeout, IdleTimeout: idleTimeout,
		ErrorLog: slog.NewLogLogger(s.log.Handler(), slog.LevelWarn),
	}
	if err := task.ServeHTTP(ctx, server, s.listener, 0); err != nil {
		return fmt.Errorf("serving metrics on %s: %w", s.listener.Addr(), err)
	}
	return nil
}
