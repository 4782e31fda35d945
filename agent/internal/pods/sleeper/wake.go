package sleeper

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/criu"
	"github.com/drover-mesh/drover/agent/internal/custody/fencing"
	"github.com/drover-mesh/drover/agent/internal/custody/sleepstore"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/node/events"
	"github.com/drover-mesh/drover/agent/internal/pipeline/restore"
	"github.com/drover-mesh/drover/agent/internal/sys/disk"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/pager/store"
	"github.com/drover-mesh/drover/agent/route"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
)

var (
	errNoLease    = errors.New("it has a failover policy, and its node has no lease")
	errFailedOver = errors.New("it has failed over to another node")
)

func (m *Manager) wakePlan(p state.Pod) migrate.Plan {
	plan := m.Node.LocalPlan(p)
	plan.ID = node.WakeID(p.UID)
	return plan
}

// Gated reports whether a pod is being woken, and may not run yet.
func (m *Manager) Gated(uid string) bool {
	return m.Store.Has(uid) && m.Target.Restorer.Gated(node.WakeID(uid))
}

// tendAsleep wakes a sleeping pod when something wants it.
func (m *Manager) tendAsleep(ctx context.Context, e *entry) (again time.Duration, _ error) {
	p, policy := m.peek(e)
	due, unchecked := false, !m.Store.Verified(p.UID)
	m.with(func() {
		if why := m.State.View().CheckSleep(p); why != "" {
			e.disturb(why)
		} else if p.Sleep != nil && p.Sleep.HasRoom && e.asleep == nil {
			e.disturb("a request on its previous node, which lacked the memory")
		}
		e.recheck = e.recheck || !m.Bell.Watches(p.UID, watchOf(p, policy, true))
		if e.failures > 0 {
			again = min(time.Second<<min(e.failures-1, 6), maxRetry) - time.Since(e.failure.at)
		}
		due = e.asleep == nil || e.recheck || (e.wanted != "" || unchecked) && again <= 0 || p.Stopped
	})
	if !due {
		return again, nil
	}
	done, err := m.locked(p, func(p state.Pod) (err error) {
		again, err = m.actAsleep(ctx, e, p, again)
		return err
	})
	if !done {
		return lockRetry, err
	}
	return again, err
}

// actAsleep does what is due for a locked, sleeping pod. It neither wakes nor verifies the pod during a back-off.
func (m *Manager) actAsleep(ctx context.Context, e *entry, p state.Pod, backOff time.Duration) (again time.Duration, _ error) {
	if p.Stopped { // another node has committed that; once the pod runs, the supervisor shuts it down
		if m.WakeToStop(ctx, p) != nil {
			return time.Second, nil
		}
		return time.Second, m.Discard(ctx, p)
	}
	if err := m.recover(ctx, e, p); err != nil || backOff > 0 || !m.Store.Has(p.UID) {
		return backOff, err
	}
	var wanted bool
	m.with(func() { wanted = e.wanted != "" })
	if !wanted {
		return m.scrub(ctx, e, p), nil
	}
	if m.claimRoom(e, p, true) != "" {
		return time.Second, nil
	}
	_ = m.wake(ctx, e, p) // it has reported a failure
	return lockRetry, nil
}

// recover finishes what an earlier agent or a move has left of a locked pod. Afterwards the pod runs, or is ready to wake.
func (m *Manager) recover(ctx context.Context, e *entry, p state.Pod) error {
	var adopted bool
	m.with(func() { adopted = e.asleep != nil && !e.recheck })
	_, err := os.Stat(m.Node.MoveDir(node.WakeID(p.UID)))
	if state := m.Store.State(p.UID); state < sleepstore.Asleep {
		return nil
	} else if state == sleepstore.Waking || err == nil {
		m.with(func() { e.disturb("a request from before the agent restarted") })
		return m.undoWake(ctx, e, p)
	}
	if adopted {
		return nil
	}
	if err = m.adopt(ctx, e, p); err != nil && ctx.Err() == nil {
		m.fail(e, p, err)
	}
	return err
}

// wake restores a locked pod, and delivers its packets. After an error it still sleeps.
func (m *Manager) wake(ctx context.Context, e *entry, p state.Pod) error {
	ctx, begun := context.WithoutCancel(ctx), time.Now()
	err := m.restore(ctx, e, p)
	if err == nil {
		m.Reach(ctx, "wake.resumed")
		return m.finishWake(ctx, e, p, time.Since(begun))
	}
	if undo := m.undoWake(ctx, e, p); undo != nil || m.Store.Has(p.UID) {
		err = errors.Join(err, undo)
		m.fail(e, p, err)
		return err
	}
	return nil
}

func (m *Manager) fail(e *entry, p state.Pod, err error) {
	f := failure{time.Now(), api.Internal, events.Clip(err.Error()),
		fmt.Sprintf("the agent keeps trying; to give up its memory and restart it on its files: drover pod stop %s, then drover pod start %[1]s", p.Name)}
	failedOver := errors.Is(err, errFailedOver)
	if failedOver {
		f.code, f.fix = api.Unavailable, "try again; see drover pod describe "+p.Name
	} else if errors.Is(err, errNoLease) {
		f.code, f.fix = api.Unavailable, "it wakes when its node reaches the servers again; see drover status"
	}
	m.with(func() { e.failure, e.failures, e.claims = f, e.failures+1, false })
	if failedOver { // no packet waits, and its copy here is about to be removed
		return
	}
	m.Counter.Woke(0, true)
	m.Events.Emit(events.Event{Type: events.Warning, Reason: "WakeFailed", Pod: p.Name, Series: "wake", Message: "it stays asleep, and its packets wait: " + f.why})
	e.changed.Notify()
	m.Changed.Notify()
}

// restore returns when the pod runs.
func (m *Manager) restore(ctx context.Context, e *entry, p state.Pod) (err error) {
	r, err := m.Store.Record(p.UID)
	if err == nil && !m.Store.Verified(p.UID) {
		err = m.verify(ctx, p, r)
	}
	if err != nil {
		return err
	}
	if err := m.mayRun(ctx, p); err != nil { // the fence would freeze CRIU
		m.with(func() { e.failures = 0 }) // no back-off: the lease returns with the quorum
		return err
	}
	plan := m.wakePlan(p)
	if r.Paged {
		plan.Mode = migrate.PreCopy
	}
	if err := m.stage(ctx, plan); err != nil {
		return err
	}
	var beside errgroup.Group
	defer func() { err = cmp.Or(err, beside.Wait()) }()
	beside.Go(func() error { return m.Store.BeginWake(p.UID) })
	beside.Go(func() error {
		if m.watch(e, false) != nil { // then there is no table that would drop its acknowledgements
			return m.Bell.Forget(p.UID)
		}
		return nil
	})
	restored, err := m.Target.Restore(ctx, plan)
	if err == nil {
		err = restored.Wait(ctx)
	}
	if err = errors.Join(err, beside.Wait()); err != nil {
		return err
	}
	m.Reach(ctx, "wake.gate")
	if err := m.mayRun(ctx, p); err != nil {
		return err
	}
	return restored.Resume(ctx)
}

// mayRun waits for a lease, if a pod needs one. A node that has regained its lease may have lost the pod meanwhile.
func (m *Manager) mayRun(ctx context.Context, p state.Pod) error {
	if err := m.Fence.Await(ctx, p, fencing.LeaseWait); err != nil && api.AsError(err).Code == api.Unavailable {
		return errNoLease
	} else if err != nil {
		return err
	}
	if now, _ := m.State.View().PodByUID(p.UID); now.Node != m.Node.Name || !now.Continues(p.Epoch) {
		return errFailedOver
	}
	return nil
}

// scrub verifies a locked pod that is due for it, so that no client is the first to find that it can't wake.
func (m *Manager) scrub(ctx context.Context, e *entry, p state.Pod) (again time.Duration) {
	if m.Store.Verified(p.UID) {
		return 0
	} else if !m.falling.TryLock() {
		return time.Second
	}
	defer m.falling.Unlock()
	r, err := m.Store.Record(p.UID)
	if err == nil {
		err = errors.Join(m.verify(ctx, p, r), m.Store.Evict(p.UID))
	}
	if err != nil && ctx.Err() == nil {
		m.fail(e, p, err)
		m.with(func() { e.disturb("a failed check of its memory") }) // so it keeps trying
	}
	return 0
}

// verify checks what a reboot or time may have changed.
func (m *Manager) verify(ctx context.Context, p state.Pod, r sleepstore.Record) error {
	here, factsErr := m.Node.Facts(ctx, m.Driver)
	settings, settingsErr := m.Driver.Settings(p)
	dirs, err := m.Driver.MakeDirs(p)
	if err := errors.Join(factsErr, settingsErr, err); err != nil {
		return err
	}
	if missing := criu.MissingFlags(r.Facts.Host.CPUFlags, here.CPUFlags); len(missing) > 0 {
		return fmt.Errorf("the CPU of %s now lacks features that its programs may use: %s", m.Node.Name, strings.Join(missing, " "))
	}
	if h, harmed := r.Harm(dirs, settings.Accept); harmed {
		return errors.New(h.Reason)
	}
	return m.Store.Verify(ctx, p.UID, r)
}

// stage puts a pod's memory and packets where the restore of a move finds them.
func (m *Manager) stage(ctx context.Context, plan migrate.Plan) error {
	uid, pagers := plan.Pod.UID, m.Target.Pagers
	images := filepath.Join(m.Node.MoveDir(plan.ID), "images")
	m.Store.DropBallast()
	lent, err := m.Store.Lend(uid)
	if err != nil {
		return err
	}
	// All wakes of a pod have one ID, so this one must not find the shared memory or the pager of an earlier one.
	if err := errors.Join(disk.EmptyDirs(images), restore.LinkImages(lent, images), m.Target.PageReceiver.Discard(ctx, plan)); err != nil {
		return err
	}
	if plan.Mode != migrate.StopCopy {
		if err := store.Link(pagers.Dir(uid), m.Store.Pages(uid)); err != nil {
			return err
		}
		pagers.UseSpare(uid)
	}
	waiting, _ := m.Store.Packets(uid) // a power loss may have cut the file short
	cutover, err := m.Router.Cutover(uid, "")
	if err != nil {
		return err
	}
	return errors.Join(m.Target.Packets.AddUnread(plan, waiting), cutover.OpenEgress())
}

// undoWake puts a locked pod back to sleep after a wake that failed or was interrupted, unless the pod has run.
func (m *Manager) undoWake(ctx context.Context, e *entry, p state.Pod) error {
	plan := m.wakePlan(p)
	cutover, err := m.Router.Cutover(p.UID, "")
	if err == nil && m.Gated(p.UID) {
		err = cutover.ShutEgress() // its sockets are about to close
	}
	if err != nil && !errors.Is(err, route.ErrNoPod) {
		return err
	}
	if err := m.Target.Cancel(ctx, plan); errors.Is(err, migrate.ErrRan) {
		if cutover == nil { // it has lost memory since, and was stopped
			return m.endLost(ctx, e, p)
		}
		return errors.Join(cutover.OpenEgress(), m.finishWake(ctx, e, p, 0))
	} else if err != nil {
		return err
	}
	if err := errors.Join(m.Store.UndoWake(p.UID), m.adopt(ctx, e, p), m.Driver.Reset(ctx, p), m.Target.Pagers.End(ctx, p.UID)); err != nil {
		return err
	}
	return os.RemoveAll(m.Node.MoveDir(plan.ID))
}

// finishWake completes the wake of a pod that runs. It is idempotent.
func (m *Manager) finishWake(ctx context.Context, e *entry, p state.Pod, took time.Duration) error {
	plan := m.wakePlan(p)
	if err := errors.Join(m.watchAwake(e), m.Target.Release(ctx, plan)); errors.Is(err, migrate.ErrBereft) {
		if err := m.Target.Fail(ctx, plan, err.Error()); err != nil {
			return err
		}
		return m.endLost(ctx, e, p)
	} else if err != nil {
		return err
	}
	if err := m.Store.Spend(p.UID); err != nil { // before the traces of the restore go, which show that it has run
		return err
	}
	var why string
	m.with(func() {
		why, e.woke, e.wakeTook = e.wanted, event{time.Now(), e.wanted}, took
		e.active = e.woke
	})
	m.setAwake(e)
	e.poke.Notify()
	m.Counter.Woke(took, false)
	m.Events.Emit(events.Event{Type: events.Normal, Reason: "Woken", Pod: p.Name, Series: "wake", Message: fmt.Sprintf("woken in %d ms by %s", took.Round(time.Millisecond).Milliseconds(), why)})
	return m.Target.Forget(ctx, plan)
}

// endLost ends the sleep of a pod that was stopped because it lost memory just after its wake. It has run, so its image is stale.
func (m *Manager) endLost(ctx context.Context, e *entry, p state.Pod) error {
	if err := m.Store.Spend(p.UID); err != nil {
		return err
	}
	m.Counter.Woke(0, true)
	m.setAwake(e)
	return m.Target.Forget(ctx, m.wakePlan(p))
}

// watchAwake ends the dropping of a pod's acknowledgements, if restore has not.
func (m *Manager) watchAwake(e *entry) error {
	if p, policy := m.peek(e); m.Bell.Watches(p.UID, watchOf(p, policy, true)) {
		return m.watch(e, false)
	}
	return nil
}

// RunSpare keeps a pager and some disk space ready while a pod sleeps, until ctx ends.
func (m *Manager) RunSpare(ctx context.Context) {
	defer m.Target.Pagers.KeepSpare(false) //nolint:errcheck // it also ends with the agent
	loop := task.Loop{Wake: task.On(m.Changed.Watch(ctx)), Failed: task.LogOnce(m.Log.Warn, "could not prepare for the next wake")}
	loop.Run(ctx, func(context.Context) error {
		var wanted bool
		m.with(func() {
			for _, e := range m.pods {
				wanted = wanted || e.asleep != nil && !e.claims
			}
		})
		return errors.Join(m.Target.Pagers.KeepSpare(wanted), m.Store.KeepBallast())
	})
}
