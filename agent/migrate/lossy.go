package migrate

import (
	"context"
	"time"
)

// tailRTTs is how many round trips the freeze waits for an acknowledgement that an older target never sends.
const tailRTTs = 10

// redundancy is how many times an expedited byte crosses a lossy link.
const redundancy = 3

// flusher is a stream that can wait until its data has arrived.
type flusher interface {
	Flush(ctx context.Context, tail time.Duration) error
}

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
	if err := d.warm(ctx); err != nil {
		return err
	}
	if d.memory != nil && !d.postCopy && d.unsentMemory.rate > 0 { // what the pod has written meanwhile would later cross three times
		if _, err := d.round(ctx); err != nil {
			return err
		}
	}
	return d.flushPages(ctx)
}

// flushPages lets the pod run until the rounds have arrived. A round ends when it is written, and the last pages would queue behind
// its retransmissions. Flushing each round instead would lengthen it by a round trip, and keep busy pods from converging.
func (d *Departure) flushPages(ctx context.Context) error {
	pages, ok := d.pages.(flusher)
	if !ok {
		return nil
	}
	return during("sending memory", pages.Flush(ctx, tailRTTs*d.target.RTT()))
}

// expedite keeps a lost packet from holding up the frozen pod.
func (d *Departure) expedite() {
	if link, ok := d.target.(lossyLink); ok {
		link.Expedite()
	}
}

// copies returns how many times a byte crosses the link after expedite.
func (d *Departure) copies() int {
	if link, ok := d.target.(lossyLink); ok && link.Lossy() {
		return redundancy
	}
	return 1
}
