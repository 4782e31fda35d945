package drain

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/state"
)

const (
	// lockedTimeout is how long an otherwise idle drain waits for pods that are being started, moved or removed.
	lockedTimeout = time.Minute
	// retryInterval is how often a drain checks those pods. No state change signals that a pod has been unlocked.
	retryInterval = 250 * time.Millisecond
)

// drain moves pods, each to the node that fits best at that moment. It reports a pod that can't move, and continues with the
// others.
type drain struct {
	parallel int // how many pods move at once; at least 1
	progress api.DrainProgress

	// pods returns the pods to move, in order: those that can move now, and those that are blocked by another operation.
	pods func() (free []state.Pod, blocked []blockedPod)
	// next, if set, replaces parallel. It returns the free pods to start now, given the UIDs of those that are moving.
	next func(free []state.Pod, moving map[string]bool) []state.Pod
	// choose returns a target, or an error with each node's reason. planned has the targets of the moves in progress, and
	// refused the nodes that have refused this pod.
	choose func(p state.Pod, planned, refused map[string]string) (string, *api.Error)
	// move returns when the move is done or undone. elsewhere means that another target might take the pod.
	move func(ctx context.Context, p state.Pod, target string, progress api.Progress) (report api.Report, elsewhere bool, err error)
	// check is the dry-run counterpart of move. If it is nil, a dry run relies on choose alone.
	check func(ctx context.Context, p state.Pod, target string) (warnings api.Warnings, elsewhere bool, err error)
	// changes fires when the result of pods may have changed.
	changes <-chan struct{}

	plannedMu  sync.Mutex
	planned    map[string]string // the target of each move in progress, by pod UID
	progressMu sync.Mutex        // serializes the calls to progress
}

// blockedPod is a pod that can't be moved yet.
type blockedPod struct {
	state.Pod
	why     string
	movable bool // it is moved all the same after lockedTimeout
}

// run tries each pod once, and returns when no move is in progress. When ctx ends, no more moves start. When moving ends, the
// moves in progress are undone; ctx must end with it.
func (d *drain) run(ctx, moving context.Context) []api.DrainedPod {
	d.planned = map[string]string{}
	var ended []api.DrainedPod
	tried := map[string]bool{}
	type result struct {
		uid string
		pod api.DrainedPod
	}
	done := make(chan result)
	ticker := time.NewTicker(retryInterval)
	defer ticker.Stop()
	timeout := time.NewTimer(lockedTimeout)
	defer timeout.Stop()
	stop, running, waited := ctx.Done(), map[string]bool{}, false
	for {
		free, blocked := d.untried(tried, waited)
		for _, p := range d.startable(ctx, free, running) {
			tried[p.UID], running[p.UID] = true, true
			go func() { done <- result{p.UID, d.movePod(ctx, moving, p)} }()
		}
		if len(running) == 0 && (ctx.Err() != nil || len(free) == 0 && (len(blocked) == 0 || waited)) {
			return append(ended, d.reportUntried(ctx, free, blocked)...)
		}
		select {
		case r := <-done:
			delete(running, r.uid)
			ended = append(ended, r.pod)
			d.notify(func() { d.progress.Ended(r.pod) })
			timeout.Reset(lockedTimeout)
		case <-timeout.C:
			waited = len(running) == 0
		case <-d.changes:
		case <-ticker.C:
		case <-stop:
			stop = nil
		}
	}
}

func (d *drain) startable(ctx context.Context, free []state.Pod, running map[string]bool) []state.Pod {
	switch {
	case ctx.Err() != nil:
		return nil
	case d.next != nil:
		return d.next(free, running)
	}
	return free[:min(len(free), d.parallel-len(running))]
}

func (d *drain) untried(tried map[string]bool, waited bool) (free []state.Pod, blocked []blockedPod) {
	all, others := d.pods()
	for _, p := range all {
		if !tried[p.UID] {
			free = append(free, p)
		}
	}
	for _, p := range others {
		switch {
		case tried[p.UID]:
		case p.movable && waited:
			free = append(free, p.Pod)
		default:
			blocked = append(blocked, p)
		}
	}
	return free, blocked
}

// reportUntried reports the pods that the drain never tried to move.
func (d *drain) reportUntried(ctx context.Context, free []state.Pod, blocked []blockedPod) []api.DrainedPod {
	var all []api.DrainedPod
	for _, p := range free {
		all = append(all, api.DrainedPod{Pod: p.Name, From: p.Node, Outcome: api.DrainStays, Reason: "the drain ended before its move started"})
	}
	for _, p := range blocked {
		x := api.DrainedPod{Pod: p.Name, From: p.Node, Outcome: api.DrainStays, Reason: p.why, Cure: "try again when that has ended"}
		if ctx.Err() != nil {
			x.Reason, x.Cure = "the drain ended before its move started", ""
		}
		all = append(all, x)
	}
	for _, x := range all {
		d.notify(func() { d.progress.Ended(x) })
	}
	return all
}

// movePod moves a pod. If a target refuses it, the next one is tried.
func (d *drain) movePod(ctx, moving context.Context, p state.Pod) api.DrainedPod {
	var report api.Report
	out := d.try(ctx, p, func(target string) (elsewhere bool, err error) {
		defer d.release(p)
		report, elsewhere, err = d.move(moving, p, target, podProgress{d, p.Name})
		return elsewhere, err
	})
	if out.To != "" {
		out.Outcome, out.Report, out.Warnings = api.DrainMoved, &report, report.Warnings
	}
	return out
}

// try calls do with one target after another, until it succeeds or no target is left. On failure the result's To is empty.
func (d *drain) try(ctx context.Context, p state.Pod, do func(target string) (elsewhere bool, err error)) api.DrainedPod {
	out := api.DrainedPod{Pod: p.Name, From: p.Node, Outcome: api.DrainStays}
	refused := map[string]string{}
	for {
		target, noTarget := d.reserve(p, refused)
		if noTarget != nil {
			out.Reason, out.Cure, out.Nodes = noTarget.Why, noTarget.Cure, nodeReasons(noTarget)
			return out
		}
		elsewhere, err := do(target)
		if err == nil {
			out.To = target
			return out
		}
		e := api.AsError(err)
		if !elsewhere || ctx.Err() != nil {
			out.Reason, out.Cure, out.Refusals = strings.TrimPrefix(e.What+": "+e.Why, ": "), e.Cure, e.Refusals
			return out
		}
		refused[target] = summarize(e)
	}
}

// summarize returns a target's refusals as one line.
func summarize(e *api.Error) string {
	if len(e.Refusals) == 0 {
		return e.Why
	}
	var all []string
	for _, r := range e.Refusals {
		line := r.Reason
		if r.Cure != "" {
			line += " (" + r.Cure + ")"
		}
		all = append(all, line)
	}
	return strings.Join(all, "; ")
}

// reserve chooses a target for a pod. Concurrent moves count the pod against that target's capacity until release.
func (d *drain) reserve(p state.Pod, refused map[string]string) (string, *api.Error) {
	d.plannedMu.Lock()
	defer d.plannedMu.Unlock()
	target, noTarget := d.choose(p, d.planned, refused)
	if noTarget == nil {
		d.planned[p.UID] = target
	}
	return target, noTarget
}

func (d *drain) release(p state.Pod) {
	d.plannedMu.Lock()
	defer d.plannedMu.Unlock()
	delete(d.planned, p.UID)
}

// dryRun predicts what run would do.
func (d *drain) dryRun(ctx context.Context) []api.DrainedPod {
	d.planned = map[string]string{}
	var all []api.DrainedPod
	free, blocked := d.pods()
	for _, p := range blocked {
		free = append(free, p.Pod)
	}
	for _, p := range free {
		var warnings api.Warnings
		x := d.try(ctx, p, func(target string) (elsewhere bool, err error) {
			if d.check != nil {
				warnings, elsewhere, err = d.check(ctx, p, target)
			}
			return elsewhere, err
		})
		if x.To != "" {
			x.Outcome, x.Warnings = api.DrainWouldMove, warnings
		} else {
			d.release(p)
		}
		all = append(all, x)
		d.progress.Ended(x)
	}
	return all
}

// notify calls do, which reports progress, one call at a time.
func (d *drain) notify(do func()) {
	d.progressMu.Lock()
	defer d.progressMu.Unlock()
	do()
}

// podProgress forwards the progress of one pod's move to the drain's progress.
type podProgress struct {
	drain *drain
	pod   string
}

// Started implements [api.Progress].
func (p podProgress) Started(m api.Move) { p.drain.notify(func() { p.drain.progress.Started(m) }) }

// Event implements [api.Progress].
func (p podProgress) Event(e api.Event) {
	p.drain.notify(func() { p.drain.progress.Event(p.pod, e) })
}

func nodeReasons(noTarget *api.Error) []api.NodeReason {
	all := []api.NodeReason{}
	for _, v := range noTarget.Violations {
		all = append(all, api.NodeReason{Node: v.Field, Why: v.Why})
	}
	return all
}

// drainError returns nil if the drain moved all pods. Otherwise the error says how to continue or undo it.
func drainError(what string, r api.DrainReport, again, undo string) error {
	tally := fmt.Sprintf("not moved: %d of %d pods", r.Stayed(), len(r.Pods))
	if slices.ContainsFunc(r.Pods, func(p api.DrainedPod) bool { return strings.HasPrefix(p.Pod, api.VolumePrefix) }) {
		tally += " and volumes"
	}
	if n := unfinished(r); n > 0 {
		tally += fmt.Sprintf("; pods whose closed connections still need the node: %d", n)
	}
	switch {
	case r.Stopped != "":
		return api.Errorf(api.Aborted, what, "%s; %s", r.Stopped, tally).WithCure(strings.TrimSpace(again + " continues it\n" + undo))
	case r.Stayed() > 0:
		return api.Errorf(api.FailedPrecondition, what, "%s", tally).WithCure(strings.TrimSpace("the report says why; " + again + " tries again\n" + undo))
	}
	return nil
}

// undrainHint says how to undo the drain of a node or a site. A dry run leaves nothing to undo.
func undrainHint(kind, name string, o api.DrainOptions) string {
	if o.DryRun {
		return ""
	}
	return fmt.Sprintf("drover %[1]s undrain %[2]s --return uncordons the %[1]s and moves the pods back", kind, name)
}
