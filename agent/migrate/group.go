package migrate

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/drover-mesh/drover/state"
)

const (
	// joinTimeout is how long a member waits for the others to reserve their moves. Whoever starts them may have died.
	joinTimeout = 2 * time.Minute
	// readyTimeout is how long a member whose CRIU has started waits for the others to start theirs.
	readyTimeout = 30 * time.Second
	// A member that waits for the pre-copy of others sends its new pages and files at these intervals.
	refreshMemory = 500 * time.Millisecond
	refreshFiles  = 5 * time.Second
)

// awaitCopies keeps the target up to date until all members of the pod's group have reached a stage of copying.
func (d *Departure) awaitCopies(ctx context.Context, stage state.MemberStage) error {
	return d.awaitGroup(ctx, stage, func() error {
		if !d.plan.Terms.FilesLast && time.Since(d.unsentFiles.since) >= refreshFiles {
			if err := d.sendFiles(ctx); err != nil {
				return err
			}
		}
		if d.memory == nil || d.postCopy {
			return nil
		}
		_, err := d.round(ctx)
		return err
	})
}

// awaitFreeze returns when all members of the pod's group can be frozen at once.
func (d *Departure) awaitFreeze(ctx context.Context) error {
	ctx, cancel := context.WithTimeoutCause(ctx, readyTimeout, fmt.Errorf("not ready to freeze within %s", readyTimeout))
	defer cancel()
	return d.awaitGroup(ctx, state.MemberReady, func() error { return nil })
}

// awaitGroup reports this member's stage, and calls refresh now and then until all have reached it. This only times the freeze:
// who owns the pods is decided by the state machine.
func (d *Departure) awaitGroup(ctx context.Context, stage state.MemberStage, refresh func() error) error {
	if d.plan.Group == "" || d.stage >= stage {
		return nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	changes := d.Ledger.Watch(ctx)
	if err := d.reportStage(ctx, stage); err != nil {
		return err
	}
	due := time.NewTimer(refreshMemory)
	defer due.Stop()
	for since := time.Now(); ; {
		g, known := d.Ledger.View().Group(d.plan.Group)
		behind, missing := strings.Join(g.Behind(stage), ", "), g.Behind(state.MemberReserved)
		switch {
		case g.Phase == state.Aborted:
			return errors.New("its group was aborted: " + g.Reason)
		case known && behind == "":
			return nil
		case len(missing) > 0 && time.Since(since) > joinTimeout:
			return fmt.Errorf("the move of %s has not started within %s", strings.Join(missing, ", "), joinTimeout)
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("waiting for %s: %w", behind, context.Cause(ctx))
		case <-changes:
		case <-due.C:
			d.noteWaiting(behind)
			if err := refresh(); err != nil {
				return err
			}
			due.Reset(refreshMemory)
		}
	}
}

func (d *Departure) reportStage(ctx context.Context, stage state.MemberStage) error {
	var r state.Result
	err := retry(ctx, func() (err error) {
		r, err = d.Ledger.Propose(ctx, state.AdvanceMember{Migration: d.plan.ID, Node: d.Node, Stage: stage})
		return err
	}, func(err error) { d.Log.Debug("could not report to a move's group", "move", d.plan.ID, "err", err) })
	if err == nil && !r.OK {
		return errors.New(r.Reason)
	}
	d.stage = stage
	return during("reporting to the group", err)
}

// noteWaiting tells the user for which pods this one waits, when that changes.
func (d *Departure) noteWaiting(pods string) {
	if pods == d.waitingFor {
		return
	}
	d.waitingFor = pods
	d.report(Progress{
		Step: string(d.now.Step), Node: d.plan.Source, Status: Going, Elapsed: time.Since(d.now.begun), Bytes: d.target.Sent() - d.now.sent,
		Note: "waiting for " + pods + "; the pod keeps running",
	})
}
