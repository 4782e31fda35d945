package migrate

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/drover-mesh/drover/agent/migrate/converge"
)

// ErrDiverges is why a move failed whose pod writes its memory, or its files, faster than the link carries it.
var ErrDiverges = errors.New("the pod writes faster than the link carries")

// precopy sends the memory of the pod while it runs, in rounds: as many as bring the downtime down.
func (d *Departure) precopy(ctx context.Context) error {
	if err := d.openMemory(ctx); err != nil {
		return err
	}
	policy := converge.New(d.plan.limits())
	for {
		r, err := d.round(ctx)
		if err != nil {
			return err
		}
		r.Cut = d.cut.Swap(false)
		next := policy.Next(r)
		d.tellRound(r, next)
		last, err := d.heed(next)
		if err != nil {
			return err
		}
		if last {
			d.unsentMemory.learn(next)
			d.behind = d.plan.Mode == Hybrid || next.Do == converge.Hybrid
			return d.catchUp(ctx, next, policy.Anew())
		}
	}
}

// round sends what was written of the memory since the one before.
func (d *Departure) round(ctx context.Context) (converge.Round, error) {
	d.unsentMemory.since = time.Now()
	r, err := d.memory.Round(ctx)
	return r, during("sending memory", err)
}

// heed does what was decided after a round, and says whether that was the last.
func (d *Departure) heed(next converge.Decision) (last bool, err error) {
	switch next.Do {
	case converge.Watch:
		d.memory.Watch()
		if next.Cores > 0 {
			return false, d.throttle(next)
		}
	case converge.Throttle:
		return false, d.throttle(next)
	case converge.Freeze, converge.Hybrid:
		return true, nil
	case converge.Fail:
		return true, fmt.Errorf("%w: %s", ErrDiverges, next.Why)
	}
	return false, nil
}

// outage is how long nothing must get through for the link to count as down. Its connections end only some seconds later.
const outage = 1500 * time.Millisecond

// heedLink is called now and then beside the rounds, and the wait for the link after them: the pod isn't blamed, or slowed, for a link that is down. away says that it has no connection.
func (d *Departure) heedLink(away bool) {
	if away || d.pace.stalled() >= outage {
		d.cut.Store(true)
	}
	if d.throttles.Load() {
		d.memory.Ease(away)
	}
}

// stale is from which age on a generation of the writable layer is renewed before the freeze.
const stale = time.Second

// catchUp sends what has become of the pod's files while its memory was sent, and then what was written of the memory in that time. Files
// that are written all the time are sent again, as memory is, until what is left fits the budget or won't get less. Of the memory of a pod
// that diverges it would only be as much again.
func (d *Departure) catchUp(ctx context.Context, memory converge.Decision, policy *converge.Policy) error {
	if time.Since(d.unsentFiles.since) < stale || d.plan.Terms.FilesLast {
		return nil
	}
	rate := memory.LinkRate
	for {
		since, sent := d.unsentFiles.since, d.files.Bytes
		if err := d.sendFiles(ctx); err != nil {
			return err
		}
		r := converge.Round{Since: d.unsentFiles.since.Sub(since), Bytes: d.files.Bytes - sent, Present: math.MaxInt}
		r.Sent = int(r.Bytes >> 12)
		if !memory.Diverges {
			pages, err := d.round(ctx)
			if err != nil {
				return err
			}
			r.Cores = pages.Cores
		}
		r.Took = time.Since(d.unsentFiles.since)
		rate = max(rate, float64(r.Bytes)/r.Took.Seconds()) // little memory tells little of the link
		r.Rate, r.Cut = rate, d.cut.Swap(false)
		next := policy.Next(r)
		next.Why = "its files: " + next.Why
		if last, err := d.heed(next); last || err != nil {
			if !memory.Diverges {
				d.unsentFiles.learn(next)
			}
			return err
		}
	}
}

// openMemory opens the pod's memory and the stream on which it crosses. They stay open until the move's end, or its abort.
func (d *Departure) openMemory(ctx context.Context) (err error) {
	ctx, d.cutPages = context.WithCancel(ctx)
	if d.pages, err = d.target.SendPages(ctx, d.plan); err != nil {
		return fmt.Errorf("opening the stream of memory: %w", err)
	}
	d.memory, err = d.source.Memory(ctx, d.plan, d.pace.Over(ctx, d.pages))
	return during("opening the pod's memory", err)
}

// closeMemory leaves nothing of the move in the pod's memory.
func (d *Departure) closeMemory() {
	if d.rest != nil {
		d.rest.end()
	}
	if d.memory != nil {
		if err := d.memory.Close(); err != nil {
			d.Log.Warn("closing a pod's memory", "move", d.plan.ID, "err", err)
		}
	}
	if d.cutPages != nil {
		d.cutPages()
	}
}

// tellRound notes a round, and tells those who watch.
func (d *Departure) tellRound(r converge.Round, then converge.Decision) {
	d.rounds++
	d.memoryBytes = int64(r.Present) << 12
	d.savedBytes += max(0, int64(r.Sent)<<12-r.Bytes)
	d.notes = fmt.Sprintf("%d rounds: %s", d.rounds, then.Why)
	d.tell(Progress{
		Step: string(d.now.Step), Node: d.plan.Source, Status: Going, Elapsed: time.Since(d.now.begun), Bytes: d.target.Sent() - d.now.sent,
		Note: then.Why, Round: &Round{Number: d.rounds, Went: r, Then: then},
	})
}

// throttle takes processor time from the pod, until it is frozen.
func (d *Departure) throttle(then converge.Decision) error {
	if err := d.memory.Throttle(then.Cores); err != nil {
		return err
	}
	d.throttles.Store(true)
	if d.slowed.IsZero() {
		d.slowed, d.lowestShare = time.Now(), 1
	}
	d.lowestShare = min(d.lowestShare, then.Share)
	d.tell(Progress{
		Step: string(d.now.Step), Node: d.plan.Source, Status: Going, Elapsed: time.Since(d.now.begun), Bytes: d.target.Sent() - d.now.sent,
		Note: fmt.Sprintf("the pod has %.2f cores from now on", then.Cores), Share: then.Share,
	})
	return nil
}
