// Package web serves the web view: static pages, and a guarded proxy to a few calls of the agent's API.
package web

import (
	"context"
	"embed"
	"encoding/json"
	"io/fs"
	"net"
	"net/http"
	"time"

	"connectrpc.com/connect"

	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/internal/traceid"
)

//go:embed assets
var assets embed.FS

// contentSecurityPolicy allows only this server's own files. Trusted Types make the browser reject innerHTML and eval.
const contentSecurityPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
	"base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'"

const (
	// maxHeaderBytes leaves room for the cookies of other local servers, which a browser sends to every port.
	maxHeaderBytes = 64 << 10
	headerTimeout  = 10 * time.Second
	idleTimeout    = 2 * time.Minute
)

// Server is the web view of the agent behind one socket.
type Server struct {
	sessions *sessions
	agent    *agentProxy
	mux      *http.ServeMux
}

// NewServer returns a server for the agent at socket. It connects with the first request.
func NewServer(socket string) *Server {
	s := &Server{sessions: &sessions{}, agent: newAgentProxy(socket), mux: http.NewServeMux()}
	files, _ := fs.Sub(assets, "assets") // fails only for an invalid name
	s.mux.Handle("GET /", http.FileServerFS(files))
	s.mux.HandleFunc("GET /trace-id", serveTraceID)
	s.mux.HandleFunc("POST /session", s.sessions.login)
	s.mux.Handle("POST /api/", s.sessions.require(http.StripPrefix("/api", s.agent)))
	return s
}

// Link is a URL that opens one session.
type Link struct {
	URL     string    `json:"url"`
	Expires time.Time `json:"expires"`
}

// NewLink returns a one-time link to the server at addr. Its token is in the fragment, which a browser never sends in a request.
func (s *Server) NewLink(addr net.Addr) Link {
	token, expires := s.sessions.newToken()
	return Link{URL: "http://" + addr.String() + "/#token=" + token, Expires: expires.UTC().Truncate(time.Second)}
}

// Serve serves on ln until ctx ends, and closes ln. Requests in flight are cut off; moves continue in the agent.
func (s *Server) Serve(ctx context.Context, ln net.Listener) error {
	defer s.agent.close()
	server := &http.Server{Handler: s, ReadHeaderTimeout: headerTimeout, IdleTimeout: idleTimeout, MaxHeaderBytes: maxHeaderBytes}
	return task.ServeHTTP(ctx, server, ln, 0)
}

// ServeHTTP checks where a request comes from, and then serves it.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	header := w.Header()
	header.Set("Content-Security-Policy", contentSecurityPolicy)
	header.Set("X-Content-Type-Options", "nosniff")
	header.Set("Cross-Origin-Resource-Policy", "same-origin")
	header.Set("Cross-Origin-Opener-Policy", "same-origin")
	header.Set("Referrer-Policy", "same-origin")
	header.Set("Cache-Control", "no-store")
	origin, reads := r.Header.Get("Origin"), r.Method == http.MethodGet || r.Method == http.MethodHead
	switch {
	case !loopbackHost(r.Host): // a foreign name that resolves to loopback: DNS rebinding
		fail(w, http.StatusForbidden, connect.CodePermissionDenied, "open the web view as 127.0.0.1 or localhost")
	case origin != "http://"+r.Host && (origin != "" || !reads):
		fail(w, http.StatusForbidden, connect.CodePermissionDenied, "the request comes from another origin")
	default:
		s.mux.ServeHTTP(w, r)
	}
}

// serveTraceID derives a trace's ID from a move's, so that the pages need no copy of that rule. It reveals nothing of the mesh.
func serveTraceID(w http.ResponseWriter, r *http.Request) {
	writeJSON(w, http.StatusOK, map[string]string{"traceId": traceid.Hex(r.URL.Query().Get("move"))})
}

// fail writes an error in Connect's format, so that the pages handle it like an error of the agent.
func fail(w http.ResponseWriter, status int, code connect.Code, message string) {
	writeJSON(w, status, map[string]string{"code": code.String(), "message": message})
}

func writeJSON(w http.ResponseWriter, status int, fields map[string]string) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(fields) // fails only if the browser has left
}
