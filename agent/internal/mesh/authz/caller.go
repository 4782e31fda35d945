// Package authz decides who may use each API method, stream and Raft command. What its table does not list is denied.
package authz

import "context"

// A Caller is the proven sender of a request: a user with a credential, an account on this host, or another node.
type Caller struct {
	// User and UserID come from a user's certificate.
	User, UserID string
	// Local means that the request came through this node's socket, from the account UID.
	Local bool
	UID   uint32
	// Node is the other node's name, or this node's for a local caller. It is empty for a user.
	Node string
	// Addr is the network address that the request came from.
	Addr string
}

type callerKey struct{}

// WithCaller records who has sent the requests of ctx.
func WithCaller(ctx context.Context, c Caller) context.Context {
	return context.WithValue(ctx, callerKey{}, c)
}

// CallerOf returns the caller that [WithCaller] has recorded.
func CallerOf(ctx context.Context) (Caller, bool) {
	c, ok := ctx.Value(callerKey{}).(Caller)
	return c, ok
}
