// Package sleeper puts the idle pods of a node to sleep, and wakes them. See DESIGN.md.
package sleeper

import (
	"context"
	"log/slog"
	"reflect"
	"sync"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/custody/fencing"
	"github.com/drover-mesh/drover/agent/internal/custody/ownership"
	"github.com/drover-mesh/drover/agent/internal/custody/sleepstore"
	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/network/doorbell"
	"github.com/drover-mesh/drover/agent/internal/network/routing"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/node/events"
	"github.com/drover-mesh/drover/agent/internal/pipeline/source"
	"github.com/drover-mesh/drover/agent/internal/pipeline/target"
	"github.com/drover-mesh/drover/agent/internal/podconfig/sleeppolicy"
	"github.com/drover-mesh/drover/agent/internal/storage"
	"github.com/drover-mesh/drover/agent/route"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
)

const (
	// lockRetry is how soon a pod that another operation has is tried again. The end of that has no signal.
	lockRetry = 20 * time.Millisecond
	// maxRetry limits the wait after a wake has failed.
	maxRetry = 30 * time.Second
)

// podDriver is what this package needs of the host driver.
type podDriver interface {
	driver.Inventory
	driver.Inspector
	driver.Manifests
	driver.Files
	driver.Checker
	Reset(ctx context.Context, p state.Pod) error
	Vacate(ctx context.Context, uid string, h driver.History) error
}

// prober is what this package needs of the probes.
type prober interface {
	driver.Probes
	// WorkTime returns a pod's CPU time without that of its probes.
	WorkTime(uid string) (time.Duration, error)
}

// counter keeps the metrics of sleep.
type counter interface {
	Slept(failed bool)
	Woke(took time.Duration, failed bool)
}

// Manager does everything about sleep for the pods of one node.
type Manager struct {
	Node      *node.Node
	Driver    podDriver
	State     cluster.State // also without a quorum
	Proposer  *cluster.Proposer
	Readiness func() cluster.Readiness
	Owner     *ownership.Owner
	Arriving  func(uid string) bool
	Fence     *fencing.Enforcer
	Store     sleepstore.Store
	Quota     *storage.Quota
	Bell      *doorbell.Bell
	Router    *routing.Router
	Source    *source.Source
	Target    *target.Target
	Probes    prober
	Changed   *task.Signal                            // of pods, for those who describe them
	Reach     func(ctx context.Context, point string) // called at the points where a test can inject a fault
	Counter   counter
	Events    *events.Log
	Log       *slog.Logger

	falling sync.Mutex // lets one idle pod be dumped or verified at a time

	mu   sync.Mutex
	pods map[string]*entry // by UID
}

// entry is what the manager knows of a pod. Manager.mu guards all but the signals.
type entry struct {
	poke    task.Signal // wakes its loop
	changed task.Signal // wakes those who wait for it
	stop    context.CancelFunc
	pod     state.Pod
	policy  sleeppolicy.Policy

	active    event                   // what has last kept it awake
	cpu       cpuSample               // the last
	users     int                     // commands that run in it
	interrupt context.CancelCauseFunc // ends the dump or the move that is under way; may be nil
	woke      event
	wakeTook  time.Duration

	asleep    *sleeping // nil while it is awake, and until its network is set up
	recheck   bool      // its hold may have packets that were not reported
	wanted    string    // why it should wake, or ""
	needsRoom time.Time // since when it lacks the memory to wake here
	claims    bool      // it is taking back the memory that it has lent
	failure   failure   // of its last wake
	failures  int
}

type event struct {
	at   time.Time
	what string
}

// failure says why a pod could not wake, and what to do about that.
type failure struct {
	at       time.Time
	code     api.Code
	why, fix string
}

// with calls f with the lock held.
func (m *Manager) with(f func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	f()
}

// entryOf returns a pod's entry, which it creates if necessary.
func (m *Manager) entryOf(p state.Pod) *entry {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.pods[p.UID] == nil {
		if m.pods == nil {
			m.pods = map[string]*entry{}
		}
		m.pods[p.UID] = &entry{pod: p, policy: sleeppolicy.Of(p.Manifest)}
	}
	return m.pods[p.UID]
}

// peek returns what an entry holds now.
func (m *Manager) peek(e *entry) (p state.Pod, policy sleeppolicy.Policy) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return e.pod, e.policy
}

// Run keeps a loop for each pod of this node, until ctx ends.
func (m *Manager) Run(ctx context.Context) {
	var loops sync.WaitGroup
	defer loops.Wait()
	task.Loop{Wake: task.On(m.State.Watch(ctx))}.Run(ctx, func(context.Context) error {
		v := m.State.View()
		for _, p := range v.PodsAt(m.Node.Name) {
			e := m.entryOf(p)
			m.with(func() {
				if !reflect.DeepEqual(e.pod, p) {
					e.pod, e.policy = p, sleeppolicy.Of(p.Manifest)
					e.poke.Notify()
				}
				if e.stop == nil {
					var own context.Context
					own, e.stop = context.WithCancel(ctx)
					loops.Go(func() { m.tend(own, e); m.leave(ctx, e) })
				}
			})
		}
		m.mu.Lock()
		defer m.mu.Unlock()
		for uid, e := range m.pods {
			if p, _ := v.PodByUID(uid); p.Node != m.Node.Name {
				if delete(m.pods, uid); e.stop != nil {
					e.stop()
				}
			}
		}
		return nil
	})
}

// leave forgets a pod that is no longer here. A stopping agent leaves its pods watched, so that keep-alives don't fill their holds.
func (m *Manager) leave(agent context.Context, e *entry) {
	p, _ := m.peek(e)
	m.setAwake(e)
	if agent.Err() != nil {
		return
	}
	if err := m.Bell.Forget(p.UID); err != nil {
		m.Log.Warn("could not stop watching a pod's packets", "pod", p.Name, "err", err)
	}
	m.with(func() {
		if next := m.pods[p.UID]; next != nil { // it is back already
			next.poke.Notify()
		}
	})
}

// tend is the loop of one pod.
func (m *Manager) tend(ctx context.Context, e *entry) {
	p, _ := m.peek(e)
	loop := task.Loop{Wake: task.On(e.poke.Watch(ctx)), Every: time.Hour, Failed: task.LogOnce(m.Log.With("pod", p.Name).Error, "tending a pod that may sleep")}
	loop.RunTimed(ctx, func(ctx context.Context) (again time.Duration, err error) {
		p, policy := m.peek(e)
		stored := m.Store.State(p.UID)
		if stored == sleepstore.Absent && (policy.After == 0 || p.Stopped || p.Deleting) {
			return m.unwatch(p)
		}
		if p, ours := m.Owner.Owns(p); !ours {
			return time.Second, nil // a node that regains the mesh may see no change
		} else if m.Arriving(p.UID) {
			return lockRetry, nil
		}
		switch stored {
		case sleepstore.Absent:
			return m.watchIdle(ctx, e)
		case sleepstore.Leftover:
			if err := m.cleanUp(ctx, p); err != nil {
				return 0, err
			}
			return lockRetry, nil
		default:
			return m.tendAsleep(ctx, e)
		}
	})
}

// locked calls do with a pod's lock and its current record. It returns false if the pod is busy, or no longer this node's.
func (m *Manager) locked(p state.Pod, do func(state.Pod) error) (bool, error) {
	if !m.Owner.TryLockFor(ownership.Starting, p.UID) {
		return false, nil
	}
	defer m.Owner.Unlock(p.UID)
	p, ours := m.Owner.Owns(p)
	if stale, err := m.Owner.AwaitsStart(p); !ours || stale || err != nil {
		return false, err
	}
	return true, do(p)
}

// unwatch stops watching a pod, unless a user is putting it to sleep.
func (m *Manager) unwatch(p state.Pod) (again time.Duration, _ error) {
	if !m.Bell.Has(p.UID) {
		return 0, nil
	}
	if !m.Owner.TryLockFor(ownership.Checkpointing, p.UID) {
		return time.Second, nil
	}
	defer m.Owner.Unlock(p.UID)
	if m.Store.Has(p.UID) {
		return 0, nil
	}
	return 0, m.Bell.Forget(p.UID)
}

// cleanUp resumes a pod whose dump an earlier agent began, and removes the memory of one that has woken.
func (m *Manager) cleanUp(ctx context.Context, p state.Pod) error {
	if err := m.Target.Pagers.Drain(ctx, p.UID); err != nil {
		return err
	}
	_, err := m.locked(p, func(p state.Pod) error {
		if m.Store.State(p.UID) != sleepstore.Leftover {
			return nil
		}
		return m.stayAwake(ctx, p)
	})
	return err
}

// watch has a pod's next packet reported.
func (m *Manager) watch(e *entry, asleep bool) error {
	p, policy := m.peek(e)
	return m.Bell.Watch(p.UID, watchOf(p, policy, asleep))
}

func watchOf(p state.Pod, policy sleeppolicy.Policy, asleep bool) doorbell.Pod {
	return doorbell.Pod{Device: route.DeviceOf(p.UID), Addrs: p.Addrs(), Ignored: policy.Ports, Asleep: asleep}
}

// DropInterrupted lets the pods that a reboot has hit during their wake be recovered like any that ran.
func (m *Manager) DropInterrupted(context.Context) {
	uids, err := m.Store.DropInterrupted()
	for _, uid := range uids {
		info, _ := m.Driver.Info(uid) // without it the event is the node's
		m.Events.Emit(events.Event{
			Type: events.Warning, Reason: "WakeFailed", Pod: info.Name,
			Message: "the host went down while it woke; it may have run, so the memory that it slept with is not used again",
		})
	}
	if err != nil {
		m.Log.Error("reading the memory of sleeping pods", "err", err)
	}
}
