package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/quic-go/quic-go"
)

const (
	// Measure sends for at most maxMeasure plus measureRTTs round trips.
	maxMeasure  = 2 * time.Second
	measureRTTs = 20
	// cleanAfter is how many bytes Measure sends on a path that shows no loss.
	cleanAfter = 4 << 20
)

// Measure is [Transport.Warm], after which it sends padding on a wide stream until [Transport.Rate] is known, at most 32
// MiB. That also brings a TCP connection up to speed, if the path needs one.
func (t *Transport) Measure(ctx context.Context, node string) error {
	if _, err := t.Warm(ctx, node); err != nil {
		return err
	}
	p, rtt := t.path(node), t.leastRTT(node)
	if _, steady := p.rate.get(time.Now()); steady || rtt < shortPath {
		return nil
	}
	conn, err := t.open(ctx, node, openingOf(widePadding))
	if err == nil {
		defer conn.Reset(codeClosed)
		defer context.AfterFunc(ctx, func() { conn.Reset(codeClosed) })()
		err = conn.measure(time.Now().Add(maxMeasure + measureRTTs*rtt))
	}
	if err != nil && !errors.Is(err, ErrRefused) { // older agents refuse this kind of stream
		return fmt.Errorf("measuring the link to node %s: %w", node, errors.Join(context.Cause(ctx), err))
	}
	return nil
}

func (c *Conn) measure(until time.Time) error {
	p, chunk := c.session.path, make([]byte, paddingChunk)
	for sent := 0; sent < maxPadding && time.Now().Before(until); sent += len(chunk) {
		if _, steady := p.rate.get(time.Now()); steady || sent >= cleanAfter && !p.lossy.active() {
			break
		}
		if _, err := c.Write(chunk); err != nil {
			return err
		}
	}
	return nil
}

// swallowWide reads the padding of Measure.
func (s *session) swallowWide(stream *quic.Stream, id flowID) {
	c := accept(s, stream, widePadding)
	s.transport.wide.begin(c, id)
	defer c.Reset(codeClosed)
	if _, err := stream.Write([]byte{accepted}); err == nil {
		_, _ = io.CopyN(io.Discard, c, maxPadding) // the sender ends it with a reset
	}
}
