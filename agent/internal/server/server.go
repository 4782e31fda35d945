package server

import (
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"slices"
	"strings"

	protoreflect "google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/api/v1/droverv1connect"
	"github.com/drover-mesh/drover/agent/internal/feature"
	"github.com/drover-mesh/drover/agent/internal/mesh/audit"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/mesh/offline"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/state/quorum"
	"github.com/drover-mesh/drover/transport"
)

// Server guards the handlers, and passes requests on to plain nodes.
type Server struct {
	Node         *node.Node
	Quorum       *quorum.Quorum
	LastKnown    *offline.Mesh
	Reader       *cluster.Reader
	Proposer     *cluster.Proposer
	Members      cluster.Members
	Transport    *transport.Transport
	Peers        *http.Client
	Trust        *cluster.Trust
	Audit        *audit.Log
	RunningDrill func() *api.RunningDrill
	Backend      api.Backend
	Log          *slog.Logger
}

// mount returns the handlers for users, and for other nodes.
func (s *Server) mount(work feature.Work) (forUsers, forNodes http.Handler) {
	config := api.HandlerConfig{Node: s.Node.Name, Peers: s.Peers, Log: s.Log.With("part", "api"), Guard: s.guard(), Delegator: s}
	beside := func(rest http.Handler, routes []feature.Route) http.Handler {
		mux := http.NewServeMux()
		mux.Handle("/", rest)
		for _, route := range routes {
			mux.Handle(route(config.Options()...))
		}
		return mux
	}
	forUsers = beside(api.NewHandler(s.Backend, config), work.API)
	return forUsers, beside(forUsers, work.PeerAPI)
}

// checkMounted fails unless h has a route for every service of the API, so that no test with an agent passes without one.
func checkMounted(h http.Handler, kubernetes bool) error {
	var missing []string
	protoregistry.GlobalFiles.RangeFilesByPackage(protoreflect.FullName(droverv1connect.PodsName).Parent(), func(file protoreflect.FileDescriptor) bool {
		for i := range file.Services().Len() {
			name := string(file.Services().Get(i).FullName())
			if !hasRoute(h, "/"+name+"/") && (kubernetes || name != droverv1connect.KubeletsName) {
				missing = append(missing, name)
			}
		}
		return true
	})
	if slices.Sort(missing); len(missing) > 0 {
		return fmt.Errorf("no feature of this build serves %s", strings.Join(missing, ", "))
	}
	return nil
}

func hasRoute(h http.Handler, path string) bool {
	mux, ok := h.(*http.ServeMux)
	if !ok {
		return false
	}
	next, pattern := mux.Handler(&http.Request{Method: http.MethodPost, URL: &url.URL{Path: path}})
	return pattern == path || hasRoute(next, path)
}

// expediteConsensus keeps a lost packet to or from a server from delaying the next commits.
func (s *Server) expediteConsensus() {
	for _, n := range s.Quorum.View().Nodes() {
		if n.Server && n.Name != s.Node.Name {
			s.Transport.Expedite(n.Name)
		}
	}
}
