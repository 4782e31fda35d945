package peer

import (
	"context"

	"github.com/drover-mesh/drover/agent/internal/frame"
	"github.com/drover-mesh/drover/agent/migrate"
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
