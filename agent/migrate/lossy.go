package migrate

import "context"

// lossyLink is a [Target] that can make up for lost packets.
type lossyLink interface {
	// Lossy reports whether the link loses packets at random.
	Lossy() bool
	// Measure is Warm for a large transfer.
	Measure(ctx context.Context) error
	// Expedite has the next few bytes sent redundantly.
	Expedite()
}

// prepareLossyLink warms the link again before the freeze, because losses may only have shown during pre-copy. Without pre-copy,
// all memory is still to come.
func (d *Departure) prepareLossyLink(ctx context.Context) error {
	link, ok := d.target.(lossyLink)
	switch {
	case !ok || !link.Lossy():
		return nil
	case d.plan.Mode == StopCopy && d.pace.rate == 0:
		return link.Measure(ctx)
	}
	return d.warm(ctx)
}

// expedite keeps a lost packet from holding up the frozen pod.
func (d *Departure) expedite() {
	if link, ok := d.target.(lossyLink); ok {
		link.Expedite()
	}
}
