package migrate

import (
	"context"
	"runtime"
	"slices"
	"time"

	"github.com/drover-mesh/drover/agent/migrate/decide"
	"github.com/drover-mesh/drover/state"
)

// Handover says whether the pod may resume at the target before the mesh has committed the move. See [state.Arm].
type Handover string

// The kinds of hand-overs.
const (
	HandoverAuto      Handover = "auto"      // early if the commit would take longer than the restore; the default
	HandoverEarly     Handover = "early"     // wherever that is possible
	HandoverCommitted Handover = "committed" // never
)

// Handovers returns all kinds.
func Handovers() []Handover { return []Handover{HandoverAuto, HandoverEarly, HandoverCommitted} }

const (
	// armTimeout is how long the pod keeps running while its target waits for Arm. Then the move goes on without it.
	armTimeout = 15 * time.Second
	// A restore takes at least about restoreBase, and restorePerProcess more for each process.
	restoreBase       = 20 * time.Millisecond
	restorePerProcess = 4 * time.Millisecond
)

// A Syncer is a [Ledger] that can catch up with the mesh, which takes as long as a commit.
type Syncer interface {
	Sync(ctx context.Context) error
}

// armable reports whether moves from this node can be.
func (c Config) armable() bool {
	return c.Notes.Dir != "" && c.Ledger.View().FeatureLevel() >= state.LevelHandover
}

// handOver tells the target what it must have. From here on the target continues by itself.
func (d *Departure) handOver(ctx context.Context) (err error) {
	d.frozenBytes = d.target.Sent() - d.sentFrozen // in case the target never reports
	if d.milestones, err = d.target.Restore(ctx, d.plan, d.manifest); err == nil {
		d.listening.Go(d.listen)
	}
	return err
}

// handover returns the kind that a finished move has had.
func (d *Departure) handover() Handover {
	if record, _ := d.Ledger.View().Migration(d.plan.ID); record.Armed {
		return HandoverEarly
	}
	return HandoverCommitted
}

// Ready is [Destination.Ready]. It then arms the move, if that shortens the pause.
func (a *Arrivals) Ready(ctx context.Context, peer, id string) error {
	x, err := a.find(peer, id)
	if err != nil {
		return err
	}
	defer x.readied.Store(true)
	wanted := begin(ctx, func(ctx context.Context) (bool, error) { return a.shouldArm(ctx, x.plan), nil })
	defer wanted.end()
	runtime.GC() // as at the source
	a.dest.Ready(ctx, x.plan)
	arm, err := wanted.wait(ctx)
	if err != nil || !x.plan.Armable {
		return err
	}
	x.driver.post(event{in: decide.Readied{Arm: arm}})
	timeout := time.NewTimer(armTimeout)
	defer timeout.Stop()
	select {
	case <-x.prepared:
	case <-x.over.Done():
	case <-ctx.Done():
	case <-timeout.C:
	}
	return nil
}

// shouldArm takes no longer than a restore.
func (a *Arrivals) shouldArm(ctx context.Context, p Plan) bool {
	v := a.Ledger.View()
	record, _ := v.Migration(p.ID)
	refuses := func(x *arrival) bool { return x.plan.Terms.Handover == HandoverCommitted }
	if !p.Armable || !v.CanArm(record) || p.Terms.Handover == HandoverCommitted || slices.ContainsFunc(a.members(p.Group), refuses) {
		return false
	}
	mesh, timed := a.Ledger.(Syncer)
	if p.Terms.Handover == HandoverEarly || !timed {
		return p.Terms.Handover == HandoverEarly
	}
	ctx, cancel := context.WithTimeout(ctx, shortestRestore(p.Processes))
	defer cancel()
	return mesh.Sync(ctx) != nil
}

func shortestRestore(processes int) time.Duration {
	return restoreBase + time.Duration(processes)*restorePerProcess
}

// timeCommit returns how long this node waits for the mesh, or 0 if it can't tell.
func (a *Arrivals) timeCommit(ctx context.Context) time.Duration {
	mesh, timed := a.Ledger.(Syncer)
	if !timed {
		return 0
	}
	ctx, cancel := context.WithTimeout(ctx, armTimeout)
	defer cancel()
	if begun := time.Now(); mesh.Sync(ctx) == nil {
		return time.Since(begun)
	}
	return 0
}

// Handover returns the kind that the move of a dry run would have.
func (p Preflight) Handover(level state.FeatureLevel) Handover {
	switch asked := p.Plan.Terms.Handover; {
	case level < state.LevelHandover, asked == HandoverCommitted:
	case asked == HandoverEarly, p.Offer.Commit > shortestRestore(p.Facts.Processes):
		return HandoverEarly
	}
	return HandoverCommitted
}

// members returns the arrivals of a group.
func (a *Arrivals) members(group string) (all []*arrival) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, x := range a.open {
		if group != "" && x.plan.Group == group {
			all = append(all, x)
		}
	}
	return all
}

// accompany tells the members of a group once this node has taken them all. It does not block.
func (a *Arrivals) accompany(group string) {
	g, _ := a.Ledger.View().Group(group)
	members := a.members(group)
	if len(members) != len(g.Members) || slices.ContainsFunc(members, func(x *arrival) bool { return !x.hasTaken.Load() }) {
		return
	}
	for _, x := range members {
		a.jobs.Go(func() { x.driver.post(event{in: decide.Accompanied{}}) })
	}
}
