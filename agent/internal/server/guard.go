package server

import (
	"context"
	"fmt"
	"strings"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/agent/internal/mesh/audit"
	"github.com/drover-mesh/drover/agent/internal/mesh/authz"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/state"
)

// syncTimeout limits the wait for the newest state before a refusal.
const syncTimeout = time.Second

type meshState interface {
	View() state.View
	Sync(context.Context) error
}

// guard is the interceptor in front of every handler. It authorizes and records requests, and filters responses.
type guard struct {
	self    string
	methods map[string]authz.Method
	state   meshState
	catchUp func(context.Context) context.Context
	trusts  func(node string) bool
	facts   func(context.Context) authz.Facts
	audit   audit.Recorder
	// restore prepares an authorized restore, and may change the request.
	restore func(context.Context, *droverv1.RestoreCheckpointRequest) error
}

func (s *Server) guard() *guard {
	return &guard{
		self: s.Node.Name, methods: authz.Methods(), state: s.Quorum, trusts: s.Trust.Trusts, facts: s.facts, audit: s.Audit,
		catchUp: s.Reader.Wait, restore: s.prepareRestore,
	}
}

// A request is one call on its way through the guard.
type request struct {
	guard     *guard
	procedure string
	call      authz.Call
	user      state.User // zero for other callers
	entry     audit.Entry
	refusal   error
}

// awaitState holds a request until a restarted node has replayed its Raft log, so that no handler acts on a past state. Routine
// requests of peers have short timeouts, and are left to their handlers.
func (g *guard) awaitState(ctx context.Context, procedure string) context.Context {
	if m := g.methods[procedure]; m.Immediate || m.Effect == authz.Routine && api.PeerOf(ctx) != "" {
		return ctx
	}
	return g.catchUp(ctx)
}

// identify finds out who has sent a request, and tells its handler.
func (g *guard) identify(ctx context.Context, procedure, addr, forwardedFor string) (context.Context, *request) {
	r := &request{guard: g, procedure: procedure, entry: audit.Entry{Request: node.NewID(), Action: procedure[strings.LastIndexByte(procedure, '.')+1:]}}
	caller, _ := authz.CallerOf(ctx)
	uid, local := api.UIDOf(ctx)
	switch peer := api.PeerOf(ctx); {
	case caller.UserID != "":
		r.entry.Who = "user:" + caller.User
	case peer != "":
		caller, r.entry.Who = authz.Caller{Node: peer, Addr: addr}, "node:"+peer
		if g.trusts(peer) { // a plain node could blame anyone
			r.entry.For = forwardedFor
		}
	case local:
		caller, r.entry.Who = authz.Caller{Local: true, UID: uid, Node: g.self}, fmt.Sprintf("uid:%d@%s", uid, g.self)
	}
	r.entry.From, r.entry.ReadOnly = caller.Addr, g.methods[procedure].Effect != authz.Change
	r.call = authz.Call{Self: g.self, Caller: caller, Facts: g.facts(ctx)}
	return api.OnBehalfOf(authz.WithCaller(ctx, caller), r.entry.Who), r
}

func (r *request) check() error {
	method, listed := r.guard.methods[r.procedure]
	switch {
	case !listed:
		return api.Errorf(api.PermissionDenied, "permission denied", "no rule allows %s", r.entry.Action)
	case r.entry.Who == "":
		return api.Errorf(api.PermissionDenied, "permission denied", "the connection does not prove who is calling")
	}
	v := r.guard.state.View()
	r.user, _ = v.User(r.call.Caller.UserID)
	r.call.Trusted = r.guard.trusts(r.call.Caller.Node)
	return method.Check(v, r.call)
}

// admit decides on the request's first message.
func (r *request) admit(ctx context.Context, message any) error {
	r.call.Message, _ = message.(proto.Message)
	if r.refusal = r.check(); r.refusal != nil && !r.call.Caller.Local {
		// The caller may know of a pod or a permit that this node has not heard of yet.
		ctx, cancel := context.WithTimeout(ctx, syncTimeout)
		defer cancel()
		if r.guard.state.Sync(ctx) == nil {
			r.refusal = r.check()
		}
	}
	if r.refusal == nil && r.guard.methods[r.procedure].Effect != authz.Routine {
		r.record(audit.Started, "", nil)
	}
	return r.refusal
}

func (r *request) filter(response any) proto.Message {
	message, _ := response.(proto.Message)
	authz.Filter(r.guard.state.View(), r.user, message)
	return message
}

// finish records the answer.
func (r *request) finish(response proto.Message, err error) {
	switch {
	case r.call.Message == nil: // a stream that ended before it asked for anything
	case r.refusal != nil && api.AsError(r.refusal).Code == api.PermissionDenied:
		r.record(audit.Denied, api.AsError(r.refusal).Why, nil)
	case r.guard.methods[r.procedure].Effect == authz.Routine && r.call.Caller.UserID == "":
	case err != nil:
		r.record(audit.Failed, string(api.AsError(err).Code), nil) // the text may quote a manifest or a command
	default:
		r.record(audit.OK, "", response)
	}
}

func (r *request) record(result audit.Result, reason string, response proto.Message) {
	e := r.entry
	e.Result, e.Reason, e.Object = result, reason, r.call.Names(r.guard.state.View(), response)
	// Only real changes may push earlier ones out of the log, and viewers make none.
	e.ReadOnly = e.ReadOnly || r.refusal != nil || r.user.Role == state.RoleViewer || r.call.Caller.Node != "" && !r.call.Caller.Local && !r.call.Trusted
	_ = r.guard.audit.Record(e) // the log reports its own failures
}

// WrapUnary implements [connect.Interceptor].
func (g *guard) WrapUnary(next connect.UnaryFunc) connect.UnaryFunc {
	return func(ctx context.Context, req connect.AnyRequest) (resp connect.AnyResponse, err error) {
		ctx = g.awaitState(ctx, req.Spec().Procedure)
		ctx, r := g.identify(ctx, req.Spec().Procedure, req.Peer().Addr, req.Header().Get(api.OnBehalfHeader))
		err = r.admit(ctx, req.Any())
		if restore, ok := req.Any().(*droverv1.RestoreCheckpointRequest); ok && err == nil {
			err = g.restore(ctx, restore)
		}
		if err == nil {
			resp, err = next(ctx, req)
		}
		if err != nil {
			r.finish(nil, err)
			return nil, err
		}
		r.finish(r.filter(resp.Any()), nil)
		return resp, nil
	}
}

// WrapStreamingHandler implements [connect.Interceptor]. A stream's first message says what it is for, so it is checked when the
// handler receives that.
func (g *guard) WrapStreamingHandler(next connect.StreamingHandlerFunc) connect.StreamingHandlerFunc {
	return func(ctx context.Context, conn connect.StreamingHandlerConn) error {
		ctx = g.awaitState(ctx, conn.Spec().Procedure)
		ctx, r := g.identify(ctx, conn.Spec().Procedure, conn.Peer().Addr, conn.RequestHeader().Get(api.OnBehalfHeader))
		err := next(ctx, guardedStream{conn, r, func(first any) error { return r.admit(ctx, first) }})
		if r.refusal != nil {
			err = r.refusal // the handler has seen only a stream without a header
		}
		r.finish(nil, err)
		return err
	}
}

// WrapStreamingClient implements [connect.Interceptor].
func (*guard) WrapStreamingClient(next connect.StreamingClientFunc) connect.StreamingClientFunc {
	return next
}

type guardedStream struct {
	connect.StreamingHandlerConn
	request *request
	admit   func(first any) error
}

func (s guardedStream) Receive(message any) error {
	if err := s.StreamingHandlerConn.Receive(message); err != nil {
		return err
	}
	if s.request.call.Message == nil {
		return s.admit(message)
	}
	return s.request.refusal
}

func (s guardedStream) Send(message any) error {
	if s.request.call.Message == nil || s.request.refusal != nil {
		return api.Errorf(api.PermissionDenied, "permission denied", "the request has not been authorized")
	}
	if _, logs := message.(*droverv1.LogsResponse); logs && len(s.request.user.Sites) > 0 { // the handler follows a pod to any site
		if s.request.refusal = s.request.check(); s.request.refusal != nil {
			return s.request.refusal
		}
	}
	s.request.filter(message)
	return s.StreamingHandlerConn.Send(message)
}
