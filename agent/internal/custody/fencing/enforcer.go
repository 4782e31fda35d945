package fencing

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/fence"
	"github.com/drover-mesh/drover/agent/route"
	"github.com/drover-mesh/drover/state"
)

// LeaseWait is how long a starting or incoming pod waits for a lease. A node requests a lease only when it gets its first pod
// that needs one.
const LeaseWait = 3 * time.Second

// Enforcer ensures that pods which may fail over run here only with a valid lease and under a fence. It keeps a fence process
// running as long as this node has such a pod.
type Enforcer struct {
	node    string
	version string
	leases  leases
	pods    podCgroups
	egress  egressFilter
	start   func(context.Context) (fenceProcess, error) // starts a fence
	find    func() ([]fenceProcess, error)              // finds the fences of an earlier agent
	clock   func() fence.Instant
	log     *slog.Logger

	gated func(uid string) bool // reports whether an incoming pod is not yet allowed to run; may be nil

	mu        sync.Mutex
	process   fenceProcess    // nil if there is none
	fenced    map[string]bool // by UID: pods that the fence holds, or that the next fence must hold
	leaving   map[string]bool // by UID: pods that are being removed, and must not be fenced again
	expected  map[string]bool // by UID: incoming pods
	last      fence.Status    // the fence's last response
	scanned   bool            // the local pods were listed at least once; the view may not include them all
	unswept   bool            // the egress filter may exist
	sentLease fence.Instant   // the lease expiry last sent to the fence
}

// leases provides this node's lease, and the state that says which pods need one.
type leases interface {
	View() state.View
	Watch(ctx context.Context) <-chan struct{}
	Lease() state.Lease
	WatchLease(ctx context.Context) <-chan struct{}
	LeaseProblem() error
}

// fenceProcess is a connection to a fence process; see [fence.Fence].
type fenceProcess interface {
	Hold(ctx context.Context, uid string, cgroups ...string) (fence.Status, error)
	Drop(ctx context.Context, uid string) (fence.Status, error)
	Lease(ctx context.Context, end fence.Instant) (fence.Status, error)
	Thaw(ctx context.Context, uid string) (fence.Status, error)
	Status(ctx context.Context) (fence.Status, error)
	End(ctx context.Context, force bool) error
	Gone() <-chan struct{}
	Kill() error
	Close() error
}

// egressFilter blocks the outgoing packets of pods when the lease expires; see [fence.Mute].
type egressFilter interface {
	Add(pod, device string) error
	Also(device string, left time.Duration) error
	Pass(devices []string, left time.Duration) error
	Remove(pod string) error
	Sweep() error
	Try() error
}

// podCgroups gives access to pod-level cgroups, each of which contains all containers of a pod.
type podCgroups interface {
	// Create creates a pod's cgroup if necessary, and returns its directory.
	Create(ctx context.Context, uid string) (dir string, err error)
	// Freeze freezes the pod-level cgroup, and Frozen reports whether it is frozen.
	Freeze(ctx context.Context, uid string) error
	Frozen(uid string) bool
	// Known reports whether the pod exists on this node.
	Known(uid string) bool
	// Stale reports whether the local copy of a pod belongs to an earlier incarnation, and must never run again.
	Stale(s state.Pod) bool
	// Live returns the UIDs of the pods that have a failover policy and at least one process.
	Live() ([]string, error)
}

// Supported returns nil if this host can fence pods. Call it before creating a pod or accepting a move.
func (f *Enforcer) Supported() error {
	return f.egress.Try()
}

// Expect starts a fence for an incoming pod, so that the start does not add to the pod's downtime.
func (f *Enforcer) Expect(ctx context.Context, s state.Pod) error {
	if !s.NeedsLease() {
		return nil
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.expected[s.UID] = true
	return f.prepare(ctx, s.UID)
}

// Allowed returns nil if the pod may run here now. A pod with a failover policy needs a valid lease, the fence's
// acknowledgement, and an egress filter that blocks it when the lease expires. Allowed thaws a pod that the fence has frozen.
func (f *Enforcer) Allowed(ctx context.Context, s state.Pod) error {
	if !s.NeedsLease() {
		return nil
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if _, ok := f.expiry(f.leases.View()); !ok {
		return f.noLease(s)
	}
	if err := f.prepare(ctx, s.UID); err != nil {
		return noFence(s, err)
	}
	end, ok := f.expiry(f.leases.View()) // the start of a fence can outlast a lease
	if !ok {
		return f.noLease(s)
	}
	if err := f.admit(ctx, s, end); err != nil {
		return noFence(s, err)
	}
	return nil
}

// prepare gives a pod an egress filter, which passes nothing yet, and starts a fence if there is none. f.mu must be held.
func (f *Enforcer) prepare(ctx context.Context, uid string) error {
	if err := f.egress.Add(uid, route.DeviceOf(uid)); err != nil {
		return err
	}
	return f.ensure(ctx)
}

func noFence(s state.Pod, err error) error {
	return api.Errorf(api.FailedPrecondition, "running pod "+s.Name, "it has a failover policy, and this host can't fence it: %w", err).
		WithCure("see drover doctor; without the annotation drover.dev/failover it needs no fence")
}

// Await is [Enforcer.Allowed], but waits up to timeout for a lease.
func (f *Enforcer) Await(ctx context.Context, s state.Pod, timeout time.Duration) error {
	if !s.NeedsLease() {
		return nil
	}
	waiting, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	renewals, views := f.leases.WatchLease(waiting), f.leases.Watch(waiting)
	for {
		err := f.Allowed(ctx, s)
		if err == nil || api.AsError(err).Code != api.Unavailable {
			return err
		}
		select {
		case <-renewals:
		case <-views:
		case <-waiting.Done():
			return err
		}
	}
}

// Without releases a pod from the fence, so that its killed processes can exit, and calls remove. The pod is not fenced again
// in the meantime. Its egress filter is removed last.
func (f *Enforcer) Without(ctx context.Context, uid string, remove func() error) error {
	if err := f.drop(ctx, uid); err != nil {
		return err
	}
	defer func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		delete(f.leaving, uid)
	}()
	if err := remove(); err != nil {
		return err
	}
	return f.egress.Remove(uid) // packets that were sent to the pod may still have to leave through its device
}

// FrozenSince reports whether the fence has frozen the pod, and since when.
func (f *Enforcer) FrozenSince(uid string) (since time.Time, ok bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, p := range f.last.Pods {
		if p.UID == uid && p.Frozen {
			return time.Unix(0, p.Since), true
		}
	}
	return time.Time{}, false
}

// noLease returns the error for a pod that can't run because this node has no lease.
func (f *Enforcer) noLease(s state.Pod) error {
	what := "running pod " + s.Name
	why := "this node has no lease, and another may take the pod over"
	if problem := f.leases.LeaseProblem(); problem != nil {
		why += ": " + problem.Error()
	}
	return api.Errorf(api.Unavailable, what, "%s", why).
		WithCure("the node must reach a majority of the mesh's servers: see drover status. The pod then resumes automatically")
}

// expiry returns when this node's lease expires. ok is false if it has expired, or if v is older than the lease.
func (f *Enforcer) expiry(v state.View) (end fence.Instant, ok bool) {
	l, now := f.leases.Lease(), f.clock()
	end = fence.Instant{Boot: l.Boot + l.Duration, Wall: l.Wall.Add(l.Duration).UnixNano()}
	return end, l.Valid(now.Boot, time.Unix(0, now.Wall), v.Index())
}

// admit puts a prepared pod under the fence, and lets it send. f.mu must be held.
func (f *Enforcer) admit(ctx context.Context, s state.Pod, end fence.Instant) error {
	if f.process == nil {
		return errors.New("there is no fence")
	}
	if err := f.sendLease(ctx, end); err != nil {
		return err
	}
	if err := f.hold(ctx, s.UID); err != nil {
		return err
	}
	delete(f.leaving, s.UID)
	delete(f.expected, s.UID)
	if err := f.egress.Also(route.DeviceOf(s.UID), end.Left(f.clock())); err != nil {
		return err
	}
	if !frozenIn(f.last, s.UID) && !f.pods.Frozen(s.UID) {
		return nil
	}
	_, err := f.record(f.process.Thaw(ctx, s.UID))
	return err
}

// sendLease tells the fence when the lease expires, unless it already knows. f.mu must be held.
func (f *Enforcer) sendLease(ctx context.Context, end fence.Instant) error {
	if f.sentLease == end {
		return nil
	}
	_, err := f.record(f.process.Lease(ctx, end))
	if err == nil {
		f.sentLease = end
	}
	return err
}

// renewEgress lets the fenced pods send until the lease expires. It excludes copies that belong to another node or an earlier
// incarnation, because the kernel would still answer packets for them. f.mu must be held.
func (f *Enforcer) renewEgress(end fence.Instant) error {
	v := f.leases.View()
	var devices []string
	for uid := range f.fenced {
		s, known := v.PodByUID(uid)
		if move, _ := v.Migration(s.Migration); !known || s.Node == f.node && !f.pods.Stale(s) || move.MayRunAtTarget() && move.Target == f.node {
			devices = append(devices, route.DeviceOf(uid))
		}
	}
	return f.egress.Pass(devices, end.Left(f.clock()))
}

func (f *Enforcer) drop(ctx context.Context, uid string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.process != nil && f.fenced[uid] {
		if _, err := f.record(f.process.Drop(ctx, uid)); err != nil && f.process != nil {
			return fmt.Errorf("releasing pod %s from the fence: %w", uid, err)
		}
	}
	delete(f.fenced, uid)
	delete(f.expected, uid)
	f.leaving[uid] = true
	return nil
}

func frozenIn(s fence.Status, uid string) bool {
	for _, p := range s.Pods {
		if p.UID == uid {
			return p.Frozen
		}
	}
	return false
}

// record stores a response of the fence, and abandons a fence that did not respond. f.mu must be held.
func (f *Enforcer) record(s fence.Status, err error) (fence.Status, error) {
	if s.Pid != 0 {
		f.last = s
	}
	if err != nil && s.Pid == 0 {
		f.abandon(err)
	}
	return s, err
}

// abandon kills and forgets a fence that has exited or does not respond. f.mu must be held.
func (f *Enforcer) abandon(why error) {
	if f.process == nil {
		return
	}
	f.log.Error("lost the fence process; starting a new one", "err", why)
	if err := f.process.Kill(); err != nil {
		f.log.Error("could not kill an unresponsive fence; it may freeze pods", "err", err)
	}
	f.disconnect()
}

// disconnect closes the connection to the fence, which keeps running. f.mu must be held.
func (f *Enforcer) disconnect() {
	if f.process != nil {
		_ = f.process.Close() // it may have exited
	}
	f.process, f.sentLease = nil, fence.Instant{}
}
