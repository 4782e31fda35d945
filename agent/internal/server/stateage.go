package server

import (
	"net/http"
	"time"

	"github.com/drover-mesh/drover/agent/api"
)

// withStateAge adds [api.StateSavedHeader] to the responses of a node that works from its saved state.
func (s *Server) withStateAge(next http.Handler) http.Handler {
	g := s.guard()
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		ctx := g.awaitState(req.Context(), req.URL.Path) // decides which state answers
		if saved := s.LastKnown.Saved(); !saved.IsZero() {
			w.Header().Set(api.StateSavedHeader, saved.UTC().Format(time.RFC3339))
		}
		next.ServeHTTP(w, req.WithContext(ctx))
	})
}
