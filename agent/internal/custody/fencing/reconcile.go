package fencing

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/drover-mesh/drover/agent/fence"
	"github.com/drover-mesh/drover/agent/route"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
)

const (
	// reconcileInterval is how often the fence is checked when no change is known.
	reconcileInterval = time.Second
	// startTimeout limits how long a fence may take to start while pods run without one.
	startTimeout = 2 * time.Second
)

// Run reconciles the fence until ctx ends. It passes each lease renewal to the fence and the egress filter, and thaws fenced
// pods that this node still owns. It replaces a fence that exits, and stops one that has no pods. The fence outlives Run.
func (f *Enforcer) Run(ctx context.Context) {
	renewals, views := f.leases.WatchLease(ctx), f.leases.Watch(ctx)
	for failed := task.LogOnce(f.log.Error, "could not fence pods"); ; {
		failed.Note(ctx, f.reconcile(ctx))
		select {
		case <-ctx.Done():
			f.mu.Lock()
			f.disconnect()
			f.mu.Unlock()
			return
		case <-renewals:
		case <-views:
		case <-f.gone():
			f.abandonIfExited()
		case <-time.After(task.Align(reconcileInterval)):
		}
	}
}

// gone returns a channel that is closed when the fence exits, or nil if there is no fence.
func (f *Enforcer) gone() <-chan struct{} {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.process == nil {
		return nil
	}
	return f.process.Gone()
}

// abandonIfExited abandons the fence if it has exited. It may already have been replaced.
func (f *Enforcer) abandonIfExited() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.process == nil {
		return
	}
	select {
	case <-f.process.Gone():
		f.abandon(errors.New("the process has exited"))
	default:
	}
}

// reconcile brings the fence in line with the lease and the local pods.
func (f *Enforcer) reconcile(ctx context.Context) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	v := f.leases.View()
	if f.scanned && f.process == nil && !f.unswept && len(f.fenced)+len(f.expected) == 0 && !slices.Contains(v.LeaseHolders(), f.node) {
		return nil // the common case
	}
	live, err := f.pods.Live()
	if err != nil {
		return err
	}
	f.scanned = true
	f.prune(ctx)
	if len(f.fenced)+len(live)+len(f.expected) == 0 {
		return f.endIdle(ctx)
	}
	if err := f.ensure(ctx); err != nil {
		return errors.Join(err, f.freezeAll(ctx))
	}
	end, ok := f.expiry(v)
	if ok {
		if err := f.sendLease(ctx, end); err != nil {
			return err
		}
	}
	var errs []error
	for _, uid := range live {
		if !f.fenced[uid] && !f.leaving[uid] && (f.gated == nil || !f.gated(uid)) { // its fence was killed together with the agent
			errs = append(errs, f.adopt(ctx, uid))
		}
	}
	switch {
	case f.process == nil: // abandoned above
	case ok:
		errs = append(errs, f.renewEgress(end), f.thaw(ctx, v))
	default:
		_, err := f.record(f.process.Status(ctx))
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// thaw resumes fenced pods after the lease has returned. v is at least as new as the lease, so it shows any failover. A pod
// that a move has frozen stays frozen, because a move freezes the containers' cgroups. f.mu must be held.
func (f *Enforcer) thaw(ctx context.Context, v state.View) error {
	for _, s := range v.PodsAt(f.node) {
		if !f.fenced[s.UID] || !frozenIn(f.last, s.UID) && !f.pods.Frozen(s.UID) || f.pods.Stale(s) {
			continue
		}
		if _, err := f.record(f.process.Thaw(ctx, s.UID)); err != nil {
			return fmt.Errorf("pod %s: %w", s.Name, err)
		}
		f.log.Info("resumed a pod that was frozen while this node had no lease", "pod", s.Name, "epoch", s.Epoch)
	}
	return nil
}

// adopt puts a running pod under the fence and the egress filter. Without a lease, the fence freezes it. If the fence can't
// hold the pod, adopt freezes it. f.mu must be held.
func (f *Enforcer) adopt(ctx context.Context, uid string) error {
	if err := f.hold(ctx, uid); err != nil {
		return errors.Join(err, f.pods.Freeze(context.WithoutCancel(ctx), uid))
	}
	return f.egress.Add(uid, route.DeviceOf(uid))
}

// hold puts a pod under the fence. f.mu must be held.
func (f *Enforcer) hold(ctx context.Context, uid string) error {
	dir, err := f.pods.Create(ctx, uid)
	if err != nil {
		return err
	}
	if f.process == nil {
		return errors.New("there is no fence")
	}
	if _, err := f.record(f.process.Hold(ctx, uid, dir)); err != nil {
		return err
	}
	f.fenced[uid] = true
	return nil
}

// prune forgets pods that no longer exist, because an agent was killed while removing them. f.mu must be held.
func (f *Enforcer) prune(ctx context.Context) {
	for uid := range f.fenced {
		if f.pods.Known(uid) {
			continue
		}
		if f.process != nil {
			if _, err := f.record(f.process.Drop(ctx, uid)); err != nil {
				return // a new fence will be started
			}
		}
		delete(f.fenced, uid)
	}
}

// endIdle stops a fence that holds no pods. f.mu must be held.
func (f *Enforcer) endIdle(ctx context.Context) error {
	if f.process != nil {
		err := f.process.End(ctx, false)
		f.disconnect()
		f.last = fence.Status{}
		if err != nil { // it still holds a pod, which needs its filter
			f.unswept = false
			return err
		}
	} else if !f.unswept {
		return nil
	}
	f.unswept = false
	return f.egress.Sweep()
}

// launch starts a fence process. A slow host may take its time, unless pods run without one meanwhile. f.mu must be held.
func (f *Enforcer) launch(ctx context.Context) error {
	if live, err := f.pods.Live(); err != nil || len(live)+len(f.fenced) > 0 {
		timeout := startTimeout
		if end, ok := f.expiry(f.leases.View()); ok {
			timeout = min(timeout, end.Left(f.clock()))
		}
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
	}
	f.unswept = true
	proc, err := f.start(ctx)
	if err == nil {
		f.process = proc
	}
	return err
}

// ensure starts a fence if there is none, and gives it the pods of the previous one. f.mu must be held.
func (f *Enforcer) ensure(ctx context.Context) error {
	if f.process != nil {
		return nil
	}
	if err := f.launch(ctx); err != nil {
		return err
	}
	if end, ok := f.expiry(f.leases.View()); ok {
		if err := f.sendLease(ctx, end); err != nil {
			return err
		}
	}
	for _, uid := range slices.Sorted(maps.Keys(f.fenced)) {
		if err := f.hold(ctx, uid); err != nil {
			delete(f.fenced, uid) // reconcile adopts the pod again if it is running
			if f.process == nil {
				return err
			}
			f.log.Error("could not put a pod under the new fence", "uid", uid, "err", err)
		}
	}
	return nil
}

// freezeAll freezes all pods that need a fence, for when none can be started. f.mu must be held.
func (f *Enforcer) freezeAll(ctx context.Context) error {
	live, err := f.pods.Live()
	errs := []error{err}
	for _, uid := range live {
		errs = append(errs, f.pods.Freeze(context.WithoutCancel(ctx), uid))
	}
	return errors.Join(errs...)
}

// Resume takes over the fence of an earlier agent. A fence of another version is stopped once a new one holds all its pods.
func (f *Enforcer) Resume(ctx context.Context) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	found, err := f.find()
	errs := []error{err}
	var old []fenceProcess
	for _, proc := range found {
		s, err := proc.Status(ctx)
		if err != nil { // it is exiting or unresponsive
			errs = append(errs, proc.Kill(), proc.Close())
			continue
		}
		for _, p := range s.Pods {
			if f.pods.Known(p.UID) {
				f.fenced[p.UID] = true
				continue
			}
			if s, err = proc.Drop(ctx, p.UID); err != nil { // an agent was killed while removing the pod
				errs = append(errs, err)
			}
		}
		if s.Version == f.version && f.process == nil {
			f.process, f.last, f.sentLease = proc, s, s.Lease
			continue
		}
		old = append(old, proc)
	}
	if live, err := f.pods.Live(); err == nil && len(found)+len(live) == 0 { // filters of removed pods may be left
		errs = append(errs, f.egress.Sweep())
	}
	return errors.Join(append(errs, f.replace(ctx, old))...)
}

// replace stops old fences once this agent's fence holds all their pods. f.mu must be held.
func (f *Enforcer) replace(ctx context.Context, old []fenceProcess) error {
	if len(old) == 0 {
		return nil
	}
	if len(f.fenced) > 0 {
		before := f.process
		if err := f.ensure(ctx); err != nil {
			return fmt.Errorf("replacing the fence of another version: %w", err)
		}
		if before != nil { // there were two fences, and the one that stays may lack some pods
			for uid := range f.fenced {
				if err := f.hold(ctx, uid); err != nil {
					return fmt.Errorf("replacing the fence of another version: %w", err)
				}
			}
		}
	}
	var errs []error
	for _, proc := range old {
		errs = append(errs, proc.End(ctx, true), proc.Close())
	}
	return errors.Join(errs...)
}
