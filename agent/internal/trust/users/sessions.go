package users

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/mesh/audit"
	"github.com/drover-mesh/drover/agent/internal/mesh/authz"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/transport"
)

const (
	// maxSessions limits the connections of one credential to one server.
	maxSessions = 32
	// syncTimeout is how long a new connection waits for the server to learn of the latest revocations.
	syncTimeout = 4 * time.Second
)

// Sessions serves the control API to users with a valid credential.
type Sessions struct {
	Node    string
	State   cluster.State
	Handler http.Handler // finds the user with [authz.CallerOf]
	Audit   audit.Recorder
	Log     *slog.Logger

	mu      sync.Mutex
	open    map[string]int // by user ID
	unknown *rate.Limiter  // of audit entries for unknown credentials
}

// Serve serves one connection until it ends, ctx ends, or its credential expires or is revoked.
func (s *Sessions) Serve(ctx context.Context, conn *transport.UserSession) {
	if self, _ := s.State.View().Node(s.Node); !self.Server {
		conn.Decline("it is not a server, or has just started")
		return
	}
	user, ok := s.check(conn) // first, so that strangers cause no work for the quorum
	if !ok {
		return
	}
	defer s.count(user.ID, -1)
	if s.count(user.ID, +1) > maxSessions {
		conn.Decline(fmt.Sprintf("the credential has %d connections there already", maxSessions))
		return
	}
	syncing, cancel := context.WithTimeout(ctx, syncTimeout)
	defer cancel()
	if s.State.Sync(syncing) != nil {
		conn.Decline("it has no quorum, so it can't tell whether the credential was revoked")
		return
	}
	if _, ok := s.check(conn); !ok {
		return
	}

	var watcher sync.WaitGroup
	defer watcher.Wait()
	ctx, end := context.WithCancel(authz.WithCaller(ctx, authz.Caller{User: user.Name, UserID: user.ID, Addr: conn.RemoteAddr().String()}))
	defer end()
	watcher.Go(func() { s.watch(ctx, conn) })
	_ = api.Serve(ctx, conn, s.Handler, s.Log) // its only error is the end of the connection
}

// watch checks the credential after each change of the state, and when it expires.
func (s *Sessions) watch(ctx context.Context, conn *transport.UserSession) {
	changed := s.State.Watch(ctx)
	for ctx.Err() == nil {
		user, ok := s.check(conn)
		if !ok {
			return
		}
		select {
		case <-ctx.Done():
		case <-changed:
		case <-time.After(min(time.Until(user.Expires), time.Minute)): // the clock may be set meanwhile
		}
	}
}

// check returns the connection's user. If its credential is not valid, it records that and ends the connection.
func (s *Sessions) check(conn *transport.UserSession) (_ state.User, ok bool) {
	user, _ := s.State.View().User(idOf(conn.Key))
	who, reason := "user:"+user.Name, user.Unusable(time.Now())
	if user.Key != conn.Key {
		who, reason = "unknown", "the mesh does not know this credential, or it expired more than a day ago"
	}
	if reason == "" {
		return user, true
	}
	if user.Key == conn.Key || s.recordsUnknown() {
		_ = s.Audit.Record(audit.Entry{ // the log reports its own failures
			Who: who, From: conn.RemoteAddr().String(), Action: "connect", Object: "credential " + idOf(conn.Key), Result: audit.Denied, Reason: reason,
		})
	}
	conn.Deny(reason)
	return state.User{}, false
}

// recordsUnknown keeps anyone who can reach the port from pushing other refusals out of the audit log.
func (s *Sessions) recordsUnknown() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.unknown == nil {
		s.unknown = rate.NewLimiter(rate.Every(time.Minute), 20)
	}
	return s.unknown.Allow()
}

// count changes the number of a user's connections, and returns it.
func (s *Sessions) count(id string, change int) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.open == nil {
		s.open = map[string]int{}
	}
	if s.open[id] += change; s.open[id] == 0 {
		delete(s.open, id)
	}
	return s.open[id]
}
