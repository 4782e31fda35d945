package web

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"

	"connectrpc.com/connect"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/api/v1/droverv1connect"
)

// maxRequestBytes limits the body of a call. The pages send only a few names and numbers.
const maxRequestBytes = 16 << 10

// allowed reports whether the pages may call a procedure. Only Migrate and Cancel change anything.
func allowed(procedure string) bool {
	switch procedure {
	case droverv1connect.MeshStatusProcedure,
		droverv1connect.NodesListProcedure,
		droverv1connect.SitesRoundTripsProcedure,
		droverv1connect.TopologyGetTopologyProcedure,
		droverv1connect.EventsListProcedure,
		droverv1connect.EventsListMovesProcedure,
		droverv1connect.ObjectsListObjectsProcedure,
		droverv1connect.VolumesListProcedure,
		droverv1connect.UsageTopPodsProcedure,
		droverv1connect.PodsListProcedure,
		droverv1connect.PodsGetProcedure,
		droverv1connect.PodsLogsProcedure,
		droverv1connect.MigrationsListProcedure,
		droverv1connect.MigrationsGetProcedure,
		droverv1connect.MigrationsMigrateProcedure,
		droverv1connect.MigrationsCancelProcedure:
		return true
	}
	return false
}

// agentProxy forwards the allowed calls to the agent's socket. The pages speak Connect's JSON protocol, so nothing is converted.
type agentProxy struct {
	socket    string
	transport *http.Transport
}

func newAgentProxy(socket string) *agentProxy {
	return &agentProxy{socket: socket, transport: &http.Transport{
		IdleConnTimeout:     idleTimeout,
		MaxIdleConnsPerHost: 8, // a page makes several calls at once
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "unix", socket)
		},
	}}
}

// UseRemote makes the view ask the server that dial connects to, instead of the socket. Call it before Serve.
func (s *Server) UseRemote(dial func(context.Context) (net.Conn, error)) {
	t := s.agent.transport
	t.DialContext = func(ctx context.Context, _, _ string) (net.Conn, error) { return dial(ctx) }
	t.Protocols = new(http.Protocols)
	t.Protocols.SetUnencryptedHTTP2(true) // all calls share one connection
	s.agent.socket = "the context's addresses"
}

func (p *agentProxy) close() { p.transport.CloseIdleConnections() }

func (p *agentProxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if !allowed(r.URL.Path) {
		fail(w, http.StatusForbidden, connect.CodePermissionDenied, "the web view does not make this call")
		return
	}
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxRequestBytes))
	if err != nil {
		fail(w, http.StatusRequestEntityTooLarge, connect.CodeResourceExhausted, fmt.Sprintf("a request may have at most %d bytes", maxRequestBytes))
		return
	}
	proxy := httputil.ReverseProxy{
		Transport: p.transport,
		Rewrite: func(call *httputil.ProxyRequest) {
			call.Out.URL, call.Out.Host = &url.URL{Scheme: "http", Host: "agent", Path: r.URL.Path}, ""
			// The agent gets neither the session nor the headers that agents send each other.
			call.Out.Header = http.Header{"Content-Type": r.Header["Content-Type"], "Accept-Encoding": r.Header["Accept-Encoding"]}
			call.Out.Body, call.Out.ContentLength = io.NopCloser(bytes.NewReader(body)), int64(len(body))
		},
		ErrorHandler: p.unreachable,
		ErrorLog:     log.New(io.Discard, "", 0), // the page reports a stream that breaks
	}
	proxy.ServeHTTP(w, r)
}

func (p *agentProxy) unreachable(w http.ResponseWriter, _ *http.Request, err error) {
	message := "no agent answers at " + p.socket
	if errors.Is(err, os.ErrPermission) {
		message = "you may not use the agent's socket " + p.socket
	}
	if e, ok := errors.AsType[*api.Error](err); ok {
		message = e.Why
	}
	fail(w, http.StatusServiceUnavailable, connect.CodeUnavailable, message)
}
