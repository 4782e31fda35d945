package transport

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/quic-go/quic-go"
)

const (
	// maxPadding limits what Warm sends and what the peer reads. Slow start needs twice 1 Gbit/s x 100 ms.
	maxPadding = 32 << 20
	// paddingChunk is small compared with the congestion window of a full path.
	paddingChunk = 32 << 10
)

// Warm prepares the bulk connection to a node so that the next transfer runs at full speed from its first byte. It dials the
// connection if needed and sends padding until the congestion window matches the path. Slow start takes about five round trips,
// and quic-go keeps the window while the connection is idle.
//
// Warm sends a few bandwidth-delay products, at most 32 MiB, subject to Config.BulkRate. It returns the number of bytes sent,
// which is 0 if the connection is already warm. If losses have halved the window since the last Warm, the connection is
// replaced: open streams stay on the old one and new streams use the new one. quic-go's Reno would need minutes to regain what
// slow start reaches in half a second.
//
// On a lossy path it prepares the connection that [Transport.Expedite] uses instead.
func (t *Transport) Warm(ctx context.Context, node string) (sent int64, err error) {
	if !t.Lossy(node) {
		if sent, err = t.warmLane(ctx, node, bulkLane); err != nil || !t.Lossy(node) {
			return sent, err
		}
	}
	t.prepareTCP(node)
	more, err := t.warmLane(ctx, node, urgentLane)
	return sent + more, err
}

func (t *Transport) warmLane(ctx context.Context, node string, lane int) (sent int64, err error) {
	conn, err := t.open(ctx, node, opening{kind: padding, id: flowID{byte(lane)}, lane: lane})
	if err != nil {
		return 0, err
	}
	if warm := conn.session.warmWindow.Load(); warm > 0 {
		defer conn.Reset(codeClosed)
		if conn.session.conn.ConnectionStats().CongestionWindow >= warm/2 {
			return 0, nil
		}
		conn.session.retired.Store(true)
		return t.warmLane(ctx, node, lane)
	}
	return conn.warm(ctx)
}

// Reach checks that a node is reachable on the bulk connection, and dials it if needed. Like [Transport.Dial], it returns at
// once if a packet arrived from the node recently, and takes at most five seconds.
func (t *Transport) Reach(ctx context.Context, node string) error {
	conn, err := t.open(ctx, node, openingOf(padding))
	if err != nil {
		return err
	}
	conn.Reset(codeClosed)
	return nil
}

// warm sends padding on c, which must be a padding stream.
func (c *Conn) warm(ctx context.Context) (sent int64, err error) {
	defer c.Reset(codeClosed) // undelivered padding need not be awaited or retransmitted
	s := c.session
	stop := context.AfterFunc(ctx, func() { _ = c.SetWriteDeadline(time.Unix(1, 0)) })
	defer stop()
	chunk := make([]byte, paddingChunk)
	last, lastAt := s.conn.ConnectionStats(), time.Now()
	for sent < maxPadding {
		n, err := c.Write(chunk)
		sent += int64(n)
		if ctx.Err() != nil {
			return sent, fmt.Errorf("warming the connection to node %s: %w", c.Peer(), context.Cause(ctx))
		}
		if err != nil {
			return sent, fmt.Errorf("warming the connection to node %s: %w", c.Peer(), err)
		}
		now := s.checkLoss()
		if now.PacketsLost > last.PacketsLost || s.lane == urgentLane && now.CongestionWindow >= maxUrgent {
			break // slow start has ended, or got far enough
		}
		if time.Since(lastAt) < now.SmoothedRTT*3/2 {
			continue
		}
		if now.CongestionWindow < last.CongestionWindow*5/4 {
			break // ended by delay, or limited by the bulk rate
		}
		last, lastAt = now, time.Now()
	}
	now := s.conn.ConnectionStats()
	rate := float64(now.CongestionWindow) / max(now.LatestRTT, time.Millisecond).Seconds()
	s.warmRate.Store(uint64(rate))
	s.warmWindow.Store(max(1, uint64(rate*now.MinRTT.Seconds()))) // the rest of the window is queued data, which the next losses remove
	return sent, nil
}

// swallow reads a stream of padding to its end.
func swallow(stream *quic.Stream) {
	_, _ = io.CopyN(io.Discard, stream, maxPadding)
	stream.CancelRead(codeClosed)
	_ = stream.Close()
}
