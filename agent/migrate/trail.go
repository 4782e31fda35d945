package migrate

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/drover-mesh/drover/agent/migrate/converge"
)

const (
	// negligible is what crosses beside the dump without making it longer.
	negligible = 10 * time.Millisecond
	// shrunk is what a round must have brought the rest down to, for another one to be worth it.
	shrunk = 0.9
	// trailFor is how long they are begun at most. Meanwhile the move doesn't outlast a cut link, and the pod may do what CRIU was not readied for.
	trailFor = 500 * time.Millisecond
)

// unsent is what a pod writes of its memory, or of its files, and the target hasn't got yet.
type unsent struct {
	since time.Time // when the last round began
	share float64   // of what the link carries, it writes; 0 if that isn't known, or a round would not make it less
}

// learn takes in what the last round has found.
func (u *unsent) learn(last converge.Decision) {
	if !last.Diverges && last.LinkRate > 0 {
		u.share = last.DirtyRate / last.LinkRate
	}
}

// takes is for how long it would cross if the pod were frozen now.
func (u *unsent) takes() time.Duration {
	return time.Duration(u.share * float64(time.Since(u.since)))
}

// trail follows the pod up to its freeze. Since its last round began it has written on, during that round, a round trip and the start of CRIU.
// These rounds wait for nothing but the link, so each is shorter than the one before by as much as the link is faster than the pod.
func (d *Departure) trail(ctx context.Context) error {
	if d.memory == nil || d.behind {
		return nil
	}
	ctx, d.cutTrail = context.WithCancel(ctx)
	left := func() time.Duration { return d.unsentFiles.takes() + d.unsentMemory.takes() }
	var refused atomic.Pointer[error]
	begun, first := time.Now(), left()
	for least := first; least > negligible && time.Since(begun) < trailFor; {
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
		if _, err := d.round(ctx); err != nil {
			return err
		}
		now := left()
		// After a round that took longer than one before, the rest is larger than it need be. Unless the pod has got faster than the link.
		if settled := now <= least && float64(now) > shrunk*float64(least); settled || now > 2*first {
			break
		}
		least = min(least, now)
	}
	if err := refused.Load(); err != nil { // of a later answer the last generation fails, when the pod is frozen
		return during("applying the pod's files", *err)
	}
	return nil
}
