package peer

import "context"

// Lossy reports whether the link to the node loses packets at random.
func (c Client) Lossy() bool { return c.Transport.Lossy(c.Node) }

// Measure is Warm for a large transfer.
func (c Client) Measure(ctx context.Context) error {
	return c.withRetry(ctx, func() error { return c.Transport.Measure(ctx, c.Node) })
}

// Expedite has the next few bytes to the node sent redundantly.
func (c Client) Expedite() { c.Transport.Expedite(c.Node) }
