package kube

import (
	"context"
	"time"

	"github.com/drover-mesh/drover/state"
)

// TokenSecretPrefix begins the names of the Secrets that drover makes for tokens. The chart lets it write no others outside its namespace.
const TokenSecretPrefix = "drover-token-"

// Token lets a pod use the API server of its home cluster from another cluster. It is never logged, journaled or committed.
type Token struct {
	Token   string    `json:"token"`
	CA      string    `json:"ca"` // PEM
	Expires time.Time `json:"expires"`
}

// Tokens keeps the service account tokens of moved pods valid.
type Tokens interface {
	// Issue returns a token for a pod whose home is this cluster. The agent has checked that the caller runs the pod, or is about to.
	Issue(ctx context.Context, v state.View, pod state.Pod) (Token, error)
	// Run renews and revokes tokens until ctx ends. It is called once the node has joined the mesh.
	Run(ctx context.Context, cluster string, mesh TokenMesh)
}

// TokenMesh is this node's agent, as [Tokens] sees it.
type TokenMesh interface {
	View() state.View
	Watch(ctx context.Context) <-chan struct{}
	// Node returns this node's name in the mesh.
	Node() string
	// HomeToken asks a node of a pod's home cluster to issue a token.
	HomeToken(ctx context.Context, uid string) (Token, error)
}
