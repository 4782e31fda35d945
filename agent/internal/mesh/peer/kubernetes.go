package peer

import (
	"context"
	"fmt"

	"github.com/drover-mesh/drover/agent/internal/mesh/frame"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/internal/kube"
)

// Replace has the target replace the Pod object of a kubelet's pod.
func (c Client) Replace(ctx context.Context, plan migrate.Plan) error {
	return c.withRetry(ctx, func() error {
		_, err := c.call(ctx, frame.Replace, Request{Move: plan.ID})
		return err
	})
}

// AwaitEnd returns when the target has nothing left to do for a move.
func (c Client) AwaitEnd(ctx context.Context, move string) error {
	_, err := c.call(ctx, frame.AwaitEnd, Request{Move: move})
	return err
}

// TokenIssuer issues service account tokens for pods whose home is this node's cluster.
type TokenIssuer interface {
	Issue(ctx context.Context, peer, uid string) (kube.Token, error)
}

// Token asks a node of a pod's home cluster for a service account token.
func (c Client) Token(ctx context.Context, uid string) (kube.Token, error) {
	resp, err := c.call(ctx, frame.Token, Request{Pod: uid})
	if err == nil && resp.Token.Token == "" {
		err = fmt.Errorf("%s has sent no token", c.Node)
	}
	return resp.Token, err
}
