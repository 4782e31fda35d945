package traversal

import (
	"maps"
	"time"

	"golang.org/x/time/rate"
)

const (
	// smallPacket is the longest packet that the rate limit spares: an acknowledgement, a heartbeat or a short request.
	smallPacket = 512
	// burstTime is how far a sender may be ahead of its rate.
	burstTime = 50 * time.Millisecond
	// shareFor is how long a flow keeps its share after its last large packet.
	shareFor = time.Second
)

// A flow is one direction of a pair.
type flow struct{ from, to *member }

// A limiter gives each flow that sends large packets an equal share of a rate, and what one leaves unused to the others. One limit for
// all would starve ordinary TCP, which slows down at each loss, beside a move, which doesn't.
type limiter struct {
	total  *rate.Limiter
	shares map[flow]*share
	swept  time.Time
}

type share struct {
	*rate.Limiter
	used time.Time
}

func newLimiter(r rate.Limit) *limiter {
	return &limiter{total: rate.NewLimiter(r, burstOf(r)), shares: map[flow]*share{}}
}

func burstOf(r rate.Limit) int { return max(int(float64(r)*burstTime.Seconds()), 16*maxRelayed) }

func (l *limiter) allow(f flow, size int, now time.Time) bool {
	if size > smallPacket && !l.shareOf(f, now).AllowN(now, size) {
		return l.total.AllowN(now, size)
	}
	if l.total.TokensAt(now) > -float64(l.total.Burst()) { // a debt leaves nothing for flows above their share
		l.total.ReserveN(now, size)
	}
	return true
}

func (l *limiter) shareOf(f flow, now time.Time) *share {
	if now.Sub(l.swept) > shareFor {
		maps.DeleteFunc(l.shares, func(_ flow, s *share) bool { return s.used.Before(l.swept) })
		l.swept = now
	}
	s := l.shares[f]
	if s == nil {
		s = &share{Limiter: rate.NewLimiter(l.total.Limit(), l.total.Burst())}
		l.shares[f] = s
	}
	if r := l.total.Limit() / rate.Limit(len(l.shares)); r != s.Limit() {
		s.SetLimitAt(now, r)
		s.SetBurstAt(now, burstOf(r))
	}
	s.used = now
	return s
}
