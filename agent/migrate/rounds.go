package migrate

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/drover-mesh/drover/agent/migrate/converge"
	"github.com/drover-mesh/drover/state"
)

// ErrDiverges means that a pod writes its memory or files faster than the link can carry them.
var ErrDiverges = errors.New("the pod writes faster than the link carries")

// precopy sends the running pod's memory in rounds, for as long as another round reduces the downtime.
func (d *Departure) precopy(ctx context.Context) error {
	if err := d.openMemory(ctx); err != nil {
		return err
	}
	if err := d.sendRounds(ctx); err != nil {
		return err
	}
	if d.plan.Replaces() {
		if err := d.replacePod(ctx); err != nil {
			return err
		}
		if err := d.sendRounds(ctx); err != nil { // the pod has kept writing for those seconds
			return err
		}
	}
	return d.awaitCopies(ctx, state.MemberStaged)
}

func (d *Departure) sendRounds(ctx context.Context) error {
	policy := converge.New(d.plan.limits())
	for {
		r, err := d.round(ctx)
		if err != nil {
			return err
		}
		r.Cut = d.linkWasDown.Swap(false)
		next := policy.Next(r)
		d.reportRound(r, next)
		last, err := d.applyDecision(next)
		if err != nil {
			return err
		}
		if last {
			d.unsentMemory.learn(next)
			d.postCopy = d.plan.Mode == Hybrid || next.Do == converge.Hybrid
			return d.catchUp(ctx, next, policy.Anew())
		}
	}
}

// round sends the memory that was written since the previous round.
func (d *Departure) round(ctx context.Context) (converge.Round, error) {
	d.unsentMemory.since = time.Now()
	r, err := d.memory.Round(ctx)
	return r, during("sending memory", err)
}

// applyDecision carries out the decision taken after a round, and reports whether that round was the last.
func (d *Departure) applyDecision(next converge.Decision) (last bool, err error) {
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

// outage is how long nothing must get through before the link counts as down. Its connections time out only some
// seconds later.
const outage = 1500 * time.Millisecond

// observeLink is called periodically during the rounds, and during the wait for the link after them. It keeps the pod
// from being blamed or throttled for a link that is down. away says that there is no connection.
func (d *Departure) observeLink(away bool) {
	if away || d.pace.stalled() >= outage {
		d.linkWasDown.Store(true)
	}
	if d.throttles.Load() {
		d.memory.Ease(away)
	}
}

// stale is the age at which a generation of the writable layer is refreshed before the freeze.
const stale = time.Second

// catchUp sends the file changes made while memory was being sent, and then the memory written during that. Files that
// are written continuously are sent in rounds, like memory, until the rest fits the budget or stops shrinking. The
// memory of a pod that diverges is skipped, because it would be just as dirty again.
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
		rate = max(rate, d.filesRate, float64(r.Bytes)/r.Took.Seconds()) // a small memory transfer says little about the link's rate
		r.Rate, r.Cut = rate, d.linkWasDown.Swap(false)
		next := policy.Next(r)
		next.Why = "its files: " + next.Why
		if last, err := d.applyDecision(next); last || err != nil {
			if !memory.Diverges {
				d.unsentFiles.learn(next)
			}
			return err
		}
	}
}

// openMemory opens the pod's memory and the stream that carries it. Both stay open until the move ends or aborts.
func (d *Departure) openMemory(ctx context.Context) (err error) {
	ctx, d.cancelPages = context.WithCancel(ctx)
	if d.pages, err = d.target.SendPages(ctx, d.plan); err != nil {
		return fmt.Errorf("opening the stream of memory: %w", err)
	}
	d.memory, err = d.source.Memory(ctx, d.plan, d.pace.Over(ctx, d.pages))
	if reporter, ok := d.memory.(MemoryReporter); ok && err == nil {
		d.reporter.Store(&reporter)
	}
	return during("opening the pod's memory", err)
}

// closeMemory removes the move's tracking from the pod's memory.
func (d *Departure) closeMemory() {
	if d.rest != nil {
		d.rest.end()
	}
	if d.memory != nil {
		if err := d.memory.Close(); err != nil {
			d.Log.Warn("could not stop tracking a pod's memory", "move", d.plan.ID, "err", err)
		}
	}
	if d.cancelPages != nil {
		d.cancelPages()
	}
}

// reportRound adds a round to the totals and reports it.
func (d *Departure) reportRound(r converge.Round, then converge.Decision) {
	d.rounds++
	d.memoryBytes = int64(r.Present) << 12
	d.savedBytes += max(0, int64(r.Sent)<<12-r.Bytes)
	d.notes = fmt.Sprintf("%d rounds: %s", d.rounds, then.Why)
	d.report(Progress{
		Step: string(d.now.Step), Node: d.plan.Source, Status: Going, Elapsed: time.Since(d.now.begun), Bytes: d.target.Sent() - d.now.sent,
		Note: then.Why, Round: &Round{Number: d.rounds, Went: r, Then: then},
	})
}

// throttle limits the pod's CPU time until it is frozen.
func (d *Departure) throttle(then converge.Decision) error {
	if err := d.memory.Throttle(then.Cores); err != nil {
		return err
	}
	d.throttles.Store(true)
	if d.throttledSince.IsZero() {
		d.throttledSince, d.lowestShare = time.Now(), 1
	}
	d.lowestShare = min(d.lowestShare, then.Share)
	d.report(Progress{
		Step: string(d.now.Step), Node: d.plan.Source, Status: Going, Elapsed: time.Since(d.now.begun), Bytes: d.target.Sent() - d.now.sent,
		Note: fmt.Sprintf("the pod is throttled to %.2f cores", then.Cores), Share: then.Share,
	})
	return nil
}
