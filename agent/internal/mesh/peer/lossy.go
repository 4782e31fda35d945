package peer

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/drover-mesh/drover/transport/lasting"
)

// Lossy reports whether the link to the node loses packets at random.
func (c Client) Lossy() bool { return c.Transport.Lossy(c.Node) }

// Measure is Warm for a large transfer.
func (c Client) Measure(ctx context.Context) error {
	return c.withRetry(ctx, func() error { return c.Transport.Measure(ctx, c.Node) })
}

// Expedite has the next few bytes to the node sent redundantly.
func (c Client) Expedite() { c.Transport.Expedite(c.Node) }

// Flush is [lasting.Sender.Flush]. If the target has already responded, it returns the target's error.
func (u upload) Flush(ctx context.Context, tail time.Duration) error {
	err := u.Sender.Flush(ctx, tail)
	if errors.Is(err, lasting.ErrAnswered) {
		err = cmp.Or(u.wait(), err)
	}
	return err
}
