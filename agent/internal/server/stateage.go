package server

import (
	"net/http"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/state/quorum"
)

// withStateAge adds [api.StateSavedHeader] to the responses of a node that works from its saved state, and serves [api.LagHeader].
func (s *Server) withStateAge(next http.Handler) http.Handler {
	g := s.guard()
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if lag := s.Quorum.Lag(); req.Header.Get(api.LagHeader) != "" && (lag == quorum.Behind || lag == quorum.Stalled) {
			w.Header().Set(api.LagHeader, string(lag))
			w.WriteHeader(http.StatusEarlyHints)
		}
		ctx := g.awaitState(req.Context(), req.URL.Path) // decides which state answers
		if saved := s.LastKnown.Saved(); !saved.IsZero() {
			w.Header().Set(api.StateSavedHeader, saved.UTC().Format(time.RFC3339))
		}
		next.ServeHTTP(w, req.WithContext(ctx))
	})
}
