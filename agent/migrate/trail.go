package migrate

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/drover-mesh/drover/agent/migrate/converge"
)

const (
	// negligible is how much transfer time can overlap with the dump without lengthening it.
	negligible = 10 * time.Millisecond
	// minShrink is the fraction to which a round must reduce the rest for another round to be worthwhile.
	minShrink = 0.9
	// maxTrail is how long trailing rounds may keep starting. During them the move can't survive a broken link, and the
	// pod may do something that CRIU was not prepared for.
	maxTrail = 500 * time.Millisecond
)

// unsent estimates the memory, or the files, that a pod has written and the target has not received.
type unsent struct {
	since time.Time // when the last round started
	share float64   // write rate divided by link rate; 0 if unknown, or if a round would not reduce the rest
	rate  float64   // of the link, in bytes per second; set with share
}

// learn updates the estimate from the last round.
func (u *unsent) learn(last converge.Decision) {
	if !last.Diverges && last.LinkRate > 0 {
		u.share, u.rate = last.DirtyRate/last.LinkRate, last.LinkRate
	}
}

// measure updates the estimate from a round that has just sent what was written since previous.
func (u *unsent) measure(bytes int64, previous time.Time) {
	if over := u.since.Sub(previous); u.rate > 0 && over > 0 {
		u.share = float64(u.carries(bytes)) / float64(over)
	}
}

// carries returns how long the link needs for that many bytes, or 0 if that is unknown.
func (u *unsent) carries(bytes int64) time.Duration {
	if u.rate == 0 {
		return 0
	}
	return time.Duration(float64(bytes) / u.rate * float64(time.Second))
}

// takes returns how long the transfer would take if the pod were frozen now.
func (u *unsent) takes() time.Duration {
	return time.Duration(u.share * float64(time.Since(u.since)))
}

// trail runs short rounds up to the freeze. The pod has kept writing since its last round started: during that round, a
// round trip and the start of CRIU. These rounds wait only for the link, so each is shorter than the previous one by
// the ratio of the link rate to the write rate.
//
// The first one runs whatever the estimate says. That comes from the last round of pre-copy, which may have covered only milliseconds.
func (d *Departure) trail(ctx context.Context) error {
	if d.memory == nil || d.postCopy {
		return nil
	}
	ctx, d.cancelTrail = context.WithCancel(ctx)
	memory, copies := &d.unsentMemory, time.Duration(d.copies())
	left := func() time.Duration { return copies * (d.unsentFiles.takes() + memory.takes()) }
	var refused atomic.Pointer[error]
	begun, first := time.Now(), left()
	unmeasured := memory.rate > 0
	for least := first; (unmeasured || least > negligible) && time.Since(begun) < maxTrail; unmeasured = false {
		if d.unsentFiles.takes() > negligible/2 {
			applied, err := d.postFiles(ctx)
			if err != nil {
				return err
			}
			d.listening.Go(func() {
				if err := applied(); err != nil {
					refused.CompareAndSwap(nil, &err)
				}
			})
		}
		previous := memory.since
		r, err := d.round(ctx)
		if err != nil {
			return err
		}
		if memory.measure(r.Bytes, previous); unmeasured {
			first = max(first, copies*memory.carries(r.Bytes))
			least = first
		}
		if err := d.awaitLink(ctx, r.Bytes); err != nil {
			return err
		}
		now := left()
		// Don't stop after a round that was slower than an earlier one, since it leaves more than necessary. Do stop if
		// the pod now writes faster than the link carries.
		if settled := now <= least && float64(now) > minShrink*float64(least); settled || now > 2*first {
			break
		}
		least = min(least, now)
	}
	if err := refused.Load(); err != nil { // a later error makes the last generation fail, when the pod is frozen
		return during("applying the pod's files", *err)
	}
	return nil
}

// awaitLink lets the pod run until the last round has left the send buffers. The frozen pod's data would otherwise queue behind it. It
// doesn't wait if the pod writes faster than those buffers empty.
func (d *Departure) awaitLink(ctx context.Context, bytes int64) error {
	u, copies := d.unsentMemory, d.copies()
	if float64(copies)*u.share > minShrink {
		return nil
	}
	select {
	case <-time.After(min(time.Duration(copies)*u.carries(bytes), maxTrail) - time.Since(u.since)):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
