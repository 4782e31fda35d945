package sleeper

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/doctor"
	"github.com/drover-mesh/drover/agent/internal/custody/sleepstore"
	"github.com/drover-mesh/drover/agent/internal/driver/process"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/node/events"
	"github.com/drover-mesh/drover/agent/internal/pipeline/confine"
	"github.com/drover-mesh/drover/agent/internal/pipeline/restore"
	"github.com/drover-mesh/drover/agent/internal/preserve"
	"github.com/drover-mesh/drover/agent/internal/sys/disk"
	"github.com/drover-mesh/drover/agent/internal/transfer/memsync"
	"github.com/drover-mesh/drover/agent/internal/transfer/sockets"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/pod"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/internal/units"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/volumes"
)

// settleTimeout is how long a pod's peers get to acknowledge what it has sent last. It covers a delayed ACK by satellite.
const settleTimeout = 2 * time.Second

func (m *Manager) dumpPlan(p state.Pod) migrate.Plan {
	plan := m.Node.LocalPlan(p)
	plan.ID = node.SleepID(p.UID)
	return plan
}

// fallAsleep puts a locked pod to sleep, if still holds once nothing more can go unnoticed. After an error the pod runs as before.
func (m *Manager) fallAsleep(ctx context.Context, e *entry, p state.Pod, why string, still func() bool) error {
	what := "putting pod " + p.Name + " to sleep"
	if m.Store.Has(p.UID) {
		return nil
	}
	if r := m.State.View().Require(state.LevelSleep, "sleep"); !r.OK {
		return api.Errorf(api.FailedPrecondition, what, "%s", r.Reason).WithCure(r.Cure)
	}
	if err := m.Bell.CatchUp(ctx); err != nil { // or an exchange that has just ended would interrupt it
		return fmt.Errorf("%s: %w", what, err)
	}
	dumping, interrupt := context.WithCancelCause(ctx)
	defer interrupt(nil)
	m.with(func() { e.interrupt, e.wanted, e.claims = interrupt, "", false })
	defer m.with(func() { e.interrupt = nil })
	if busy := m.busy(e, p); busy != "" || !still() {
		return api.Errorf(api.FailedPrecondition, what, "%s", cmp.Or(busy, "it is no longer idle"))
	}
	m.Probes.Stop(p.UID)
	defer e.poke.Notify()
	begun := time.Now()
	r, err := m.save(dumping, what, e, p)
	if err == nil {
		m.Reach(ctx, "sleep.dumped")
		err = dumping.Err()
	}
	if err == nil {
		err = m.Store.Commit(p.UID, r)
	}
	ctx = context.WithoutCancel(ctx)
	if err != nil {
		return m.giveUp(ctx, what, e, p, err, context.Cause(dumping))
	}
	m.Reach(ctx, "sleep.committed")
	m.Counter.Slept(false)
	m.Events.Emit(events.Event{
		Type: events.Normal, Reason: "Asleep", Pod: p.Name, Series: "sleep",
		Message: fmt.Sprintf("fell asleep %s, with %s on disk; open TCP connections: %d", why, units.Size(r.Bytes), len(r.Connections)),
	})
	m.Log.Info("a pod has fallen asleep", "pod", p.Name, "bytes", r.Bytes, "ms", time.Since(begun).Milliseconds())
	return m.adopt(ctx, e, p)
}

// giveUp resumes a pod, and returns the error for the user.
func (m *Manager) giveUp(ctx context.Context, what string, e *entry, p state.Pod, err, interruption error) error {
	var unwatched error
	if m.Bell.Has(p.UID) {
		unwatched = m.watch(e, false)
	}
	if undo := errors.Join(unwatched, m.stayAwake(ctx, p)); undo != nil { // its loop tries again
		return fmt.Errorf("%s: %w", what, errors.Join(err, undo))
	}
	if interruption != nil {
		return api.Errorf(api.Aborted, what, "it was interrupted by %v", interruption).WithCure("it stays awake; try again when it is idle")
	}
	m.Counter.Slept(true)
	if refusal, ok := errors.AsType[*api.Error](err); ok {
		return refusal
	}
	if refusal, ok := errors.AsType[*migrate.RefusedError](err); ok {
		return refused(what, refusal.Refusals...)
	}
	return api.Errorf(api.FailedPrecondition, what, "%w", err).WithCure("it stays awake")
}

func refused(what string, all ...migrate.Refusal) error {
	e := api.Errorf(api.FailedPrecondition, what, "it could not be woken unharmed").WithCure("it stays awake")
	e.Refusals = cluster.APIRefusals(all)
	return e
}

// stayAwake undoes save. It is idempotent.
func (m *Manager) stayAwake(ctx context.Context, p state.Pod) error {
	if err := m.Store.Spend(p.UID); err != nil { // a commit that has failed may still have left the record
		return err
	}
	if _, err := os.Stat(m.Node.MoveDir(node.SleepID(p.UID))); err == nil {
		if err := m.Source.Resume(ctx, m.dumpPlan(p)); err != nil {
			return err
		}
	}
	return errors.Join(os.RemoveAll(m.Node.MoveDir(node.WakeID(p.UID))), m.Store.Remove(p.UID))
}

// save writes a pod's memory to the store, and leaves the pod frozen.
func (m *Manager) save(ctx context.Context, what string, e *entry, p state.Pod) (r sleepstore.Record, err error) {
	if err := m.watch(e, false); err != nil {
		return r, err
	}
	if r.Facts, err = m.inspect(ctx, what, p); err != nil {
		return r, err
	}
	if err := m.checkHarms(what, p, &r); err != nil {
		return r, err
	}
	free, err := m.freeSpace(ctx, r.Facts.MemoryBytes)
	if err != nil {
		return r, err
	}
	features, err := m.Node.Features(ctx)
	if err != nil {
		return r, err
	}
	plan := m.dumpPlan(p)
	if err := m.Source.MemSync.AwaitResident(ctx, p); err != nil { // its last wake may still be reading the store
		return r, err
	}
	if err := errors.Join(m.stayAwake(ctx, p), m.Store.Draft(p.UID), os.MkdirAll(m.Node.MoveDir(plan.ID), 0o700)); err != nil {
		return r, err
	}
	var memory *memsync.Stored
	if r.Paged = features.Userfaultfd && r.Facts.Unshares == ""; r.Paged {
		shared := features.SharedMemory
		plan.Mode, plan.Omissions = migrate.PreCopy, migrate.Omissions{SharedPages: shared, HugePages: shared && features.SharedHuge, SegmentPages: features.Segments}
		if memory, err = m.Source.MemSync.Store(ctx, plan, m.Store.Pages(p.UID), free); err != nil {
			return r, err
		}
		defer func() { err = errors.Join(err, memory.Close()) }()
		if err := errors.Join(memory.Round(ctx), volumes.SyncFS(m.Node.StateDir)); err != nil { // little is left for the freeze
			return r, err
		}
	}
	if err := m.dump(ctx, e, plan, memory, &r); err != nil {
		return r, err
	}
	if err := m.checkHarms(what, p, &r); err != nil { // it may have opened a database since
		return r, err
	}
	return r, m.finishRecord(ctx, plan, &r)
}

// inspect returns what a pod needs of a host, or why it can't be dumped.
func (m *Manager) inspect(ctx context.Context, what string, p state.Pod) (migrate.Facts, error) {
	manifest, err := pod.ParseManifest(p.Manifest)
	if err != nil {
		return migrate.Facts{}, err
	}
	if why := cmp.Or(manifest.SleepBlocker(), m.Store.Forbids(p)); why != "" {
		return migrate.Facts{}, errors.New(why)
	}
	if err := (doctor.Real{}).Try(doctor.SocketDestroy, doctor.Config{}); err != nil {
		return migrate.Facts{}, fmt.Errorf("the kernel of %s lacks CONFIG_INET_DIAG_DESTROY: %w", m.Node.Name, err)
	}
	f, err := m.Source.CheckpointFacts(ctx, p)
	if err != nil {
		return f, err
	}
	for _, loss := range preserve.Losses(f.Uses, preserve.End{Node: m.Node.Name, Kinds: f.Host.Preserves}) {
		if loss.Refuse {
			f.Refusals = append(f.Refusals, migrate.Refusal{Node: loss.Node, Reason: loss.Reason, Cure: loss.Fix})
		} else if loss.Harm != "" {
			f.Harms = append(f.Harms, preserve.Harm{Name: loss.Harm, Reason: loss.Reason, Fix: loss.Fix})
		}
	}
	if len(f.Refusals) > 0 {
		return f, refused(what, f.Refusals...)
	}
	f.Profiles, err = confine.InUse("/proc", process.IDs(m.Driver, p), confine.Profiles)
	return f, err
}

// checkHarms refuses what a wake after a reboot would break.
func (m *Manager) checkHarms(what string, p state.Pod, r *sleepstore.Record) error {
	settings, settingsErr := m.Driver.Settings(p)
	dirs, err := m.Driver.Dirs(p)
	if err := errors.Join(settingsErr, err); err != nil {
		return err
	}
	r.NoteDevices(dirs)
	if h, harmed := r.Harm(dirs, settings.Accept); harmed {
		fix := fmt.Sprintf("keep such files in a volume, or accept this with the annotation %s: %s", preserve.AcceptAnnotation, h.Name)
		if len(h.In) == 0 {
			fix = fmt.Sprintf("to accept this, annotate the pod with %s: %s", preserve.AcceptAnnotation, h.Name)
		}
		return refused(what, migrate.Refusal{Node: m.Node.Name, Reason: h.Reason, Cure: fix})
	}
	return nil
}

// freeSpace returns how many bytes a pod's memory may take on disk, if that is enough.
func (m *Manager) freeSpace(ctx context.Context, need int64) (int64, error) {
	const what = "the pod's memory"
	if err := cmp.Or(m.Quota.CheckDrill(what), m.Quota.Admit(ctx, need, what)); err != nil {
		return 0, err
	}
	free, err := disk.Free(m.Node.StateDir)
	if err == nil && free-disk.Reserve < need {
		err = fmt.Errorf("the disk of %s has %s free, and its memory needs %s and %s in reserve", m.Node.Name, units.Size(free), units.Size(need), units.Size(disk.Reserve))
	}
	return free - disk.Reserve, err
}

// dump holds a pod's packets, freezes it and dumps it. A packet that the pod gets before the hold has rung the bell, which ends ctx.
func (m *Manager) dump(ctx context.Context, e *entry, plan migrate.Plan, memory *memsync.Stored, r *sleepstore.Record) (err error) {
	p, policy := m.peek(e)
	images := m.Store.Images(p.UID)
	settled := func(context.Context) error {
		unfinished, err := m.Router.Unfinished(p.UID, policy.Ports)
		if unfinished != "" {
			err = errors.New(unfinished)
		}
		return err
	}
	settling, cancel := context.WithTimeout(ctx, settleTimeout)
	defer cancel()
	if err := task.Poll(settling, lockRetry, settled); err != nil {
		return err
	}
	dump, err := m.Source.DumpTo(ctx, plan, images)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, dump.Cancel()) }()
	go func() {
		for range dump.Images() { // they are in place already
			continue
		}
	}()
	cutover, err := m.Router.Cutover(p.UID, "")
	if err != nil {
		return err
	}
	// Scrapes are refused from here on, so their connections would stay half open.
	if err := errors.Join(m.watch(e, true), m.Router.Hold(p.UID), m.Router.ResetPorts(p.UID, policy.Ports)); err != nil {
		return err
	}
	if err := m.Source.Freeze(ctx, p); err != nil {
		return err
	}
	rest, check := func() error { return nil }, func() error { return nil }
	if memory != nil {
		if rest, err = memory.Final(ctx); err != nil {
			return err
		}
		check = func() error { return memory.Check(images) }
	}
	err = dump.Run(ctx, func() error { return errors.Join(cutover.ShutEgress(), settled(ctx)) }, check)
	if err = errors.Join(err, rest()); err == nil && memory != nil {
		err = memory.Seal()
	}
	for _, h := range dump.Harms() {
		if !slices.ContainsFunc(r.Facts.Harms, func(known preserve.Harm) bool { return known.Reason == h.Reason }) {
			r.Facts.Harms = append(r.Facts.Harms, h)
		}
	}
	return err
}

// finishRecord adds what the images show, and puts them and the pod's files on disk.
func (m *Manager) finishRecord(ctx context.Context, plan migrate.Plan, r *sleepstore.Record) (err error) {
	uid := plan.Pod.UID
	if r.History, err = restore.ReadHistory(m.Store.Images(uid)); err != nil {
		return err
	}
	for _, c := range r.History.Containers {
		all, err := sockets.Connections(filepath.Join(m.Store.Images(uid), c.Name))
		if err != nil {
			return err
		}
		r.Connections = append(r.Connections, all...)
	}
	plan.Target, plan.Preserves = "", r.Facts.Host.Preserves // as for a move: a reboot loses this node's entries
	if _, err := m.Source.Flows.Save(ctx, plan, m.Store.Data(uid)); err != nil {
		return err
	}
	r.Since = time.Now()
	return errors.Join(m.Store.Seal(ctx, uid, r), m.Source.FileSync.WithMemory(m.Store.Data(uid)).Sync(plan.Pod))
}
