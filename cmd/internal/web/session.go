package web

import (
	"crypto/rand"
	"crypto/subtle"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"connectrpc.com/connect"
)

const (
	// LinkLifetime is how long an unused link works.
	LinkLifetime = 15 * time.Minute
	// maxSecrets limits the unused tokens, and the sessions. The oldest makes room for a new one.
	maxSecrets = 32
)

// sessions exchanges one-time tokens for sessions, which last as long as the process.
//
// A session is not a cookie: browsers send cookies to every port of a host, and so to other users' local servers. The
// page keeps the secret in localStorage, which is separate for each port, and sends it in the Authorization header.
type sessions struct {
	mu     sync.Mutex
	tokens []secret
	open   []secret
}

type secret struct {
	text    string
	created time.Time
}

// add appends a new secret to a list, and returns it.
func add(list *[]secret) secret {
	s := secret{text: rand.Text(), created: time.Now()}
	*list = append((*list)[max(0, len(*list)+1-maxSecrets):], s)
	return s
}

// find returns the index of the request's bearer token in list, or -1.
func find(list []secret, r *http.Request) int {
	given, ok := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer ")
	return slices.IndexFunc(list, func(s secret) bool { return ok && subtle.ConstantTimeCompare([]byte(s.text), []byte(given)) == 1 })
}

func (s *sessions) newToken() (token string, expires time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	t := add(&s.tokens)
	return t.text, t.created.Add(LinkLifetime)
}

// redeem uses up the request's token, and returns a new session.
func (s *sessions) redeem(r *http.Request) (session string, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := find(s.tokens, r)
	if i < 0 || time.Since(s.tokens[i].created) > LinkLifetime {
		return "", false
	}
	s.tokens = slices.Delete(s.tokens, i, i+1)
	return add(&s.open).text, true
}

func (s *sessions) login(w http.ResponseWriter, r *http.Request) {
	session, ok := s.redeem(r)
	if !ok {
		fail(w, http.StatusUnauthorized, connect.CodeUnauthenticated, "this link was already used, or has expired")
		return
	}
	writeJSON(w, http.StatusOK, map[string]string{"session": session})
}

// require passes on only the requests of a session.
func (s *sessions) require(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.mu.Lock()
		known := find(s.open, r) >= 0
		s.mu.Unlock()
		if !known {
			fail(w, http.StatusUnauthorized, connect.CodeUnauthenticated, "this browser has no session")
			return
		}
		next.ServeHTTP(w, r)
	})
}
