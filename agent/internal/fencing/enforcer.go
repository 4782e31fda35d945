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

// leases is what this node knows of its lease, and of the pods that need one.
type leases interface {
	View() state.View
	Watch(ctx context.Context) <-chan struct{}
	Lease() state.Lease
	WatchLease(ctx context.Context) <-chan struct{}
	LeaseProblem() error
}

// fenceProcess is a fence process; see [fence.Fence].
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

// egressFilter keeps pods from sending; see [fence.Mute].
type egressFilter interface {
	Add(pod, device string) error
	Also(device string, left time.Duration) error
	Pass(devices []string, left time.Duration) error
	Remove(pod string) error
	Sweep() error
	Try() error
}

// podCgroups are the cgroups of the pods of this host as a whole.
type podCgroups interface {
	// Enclose makes the cgroup of a pod, if it isn't there, and returns its directory.
	Enclose(ctx context.Context, uid string) (dir string, err error)
	// Freeze stops the pod as a whole, and Frozen says whether it stands still so.
	Freeze(ctx context.Context, uid string) error
	Frozen(uid string) bool
	// Known says whether there is anything of the pod.
	Known(uid string) bool
	// Stale says whether what is here of a pod of this node is of an earlier life, and must never run again.
	Stale(s state.Pod) bool
	// Live are the UIDs of pods with a failover policy that have a process.
	Live() ([]string, error)
}

// Enforcer sees to it that the pods which other nodes may take over run here only under a valid lease and a fence. There is a fence
// as long as this host has such a pod.
type Enforcer struct {
	node    string
	version string
	leases  leases
	pods    podCgroups
	egress  egressFilter
	start   func(context.Context) (fenceProcess, error) // starts a fence
	find    func() ([]fenceProcess, error)              // those that an earlier agent has left
	clock   func() fence.Instant
	log     *slog.Logger

	gated func(uid string) bool // says of a pod that it comes to here and has not been let run; nil if none does

	mu        sync.Mutex
	process   fenceProcess    // nil if there is none
	fenced    map[string]bool // UIDs of the pods that it holds, or must hold once there is one
	leaving   map[string]bool // and of those that are being removed, and aren't to be fenced again
	expected  map[string]bool // and of those that are on their way to here
	last      fence.Status    // what it said last
	scanned   bool            // once at all that is here, of which the view may know nothing
	sentLease fence.Instant   // the end of the lease that it was told last
}

// LeaseWait is how long a pod that is to start, or has come here, waits for a lease: a node that had none of the pods that need one
// asks for it in the moment in which it does.
const LeaseWait = 3 * time.Second

// noLease is an error that says why pods with a failover policy wait.
func (f *Enforcer) noLease(s state.Pod) error {
	what := "running pod " + s.Name
	why := "this node has no lease, and another may take the pod over"
	if problem := f.leases.LeaseProblem(); problem != nil {
		why += ": " + problem.Error()
	}
	return api.Errorf(api.Unavailable, what, "%s", why).
		WithCure("it needs a majority of the mesh's servers: see drover status. It goes on by itself once they are reached")
}

// end is when the lease of this node ends; ok is false if it has ended, or doesn't count yet.
func (f *Enforcer) end(v state.View) (end fence.Instant, ok bool) {
	l, now := f.leases.Lease(), f.clock()
	end = fence.Instant{Boot: l.Boot + l.Duration, Wall: l.Wall.Add(l.Duration).UnixNano()}
	return end, l.Valid(now.Boot, time.Unix(0, now.Wall), v.Index())
}

// Allowed returns nil if the pod may run here now: it needs no lease, or there is one, the fence has acknowledged the pod, and the
// kernel mutes it when the lease ends. A pod that the fence had frozen goes on.
func (f *Enforcer) Allowed(ctx context.Context, s state.Pod) error {
	if !s.NeedsLease() {
		return nil
	}
	if f == nil {
		return fmt.Errorf("pod %s needs a fence, and this host has none", s.Name)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	end, ok := f.end(f.leases.View())
	if !ok {
		return f.noLease(s)
	}
	if err := f.admit(ctx, s, end); err != nil {
		return api.Errorf(api.FailedPrecondition, "running pod "+s.Name, "it has a failover policy, and this host can't fence it: %w", err).
			WithCure("see drover doctor; without the annotation drover.dev/failover it needs no fence")
	}
	return nil
}

// admit puts a pod under the fence and the mute. f.mu is held.
func (f *Enforcer) admit(ctx context.Context, s state.Pod, end fence.Instant) error {
	if err := f.egress.Add(s.UID, route.DeviceOf(s.UID)); err != nil {
		return err
	}
	if err := f.ensure(ctx); err != nil {
		return err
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

// Supported returns nil if this host can fence pods, before any is made or moved here.
func (f *Enforcer) Supported() error {
	if f == nil {
		return errors.New("it has no fence")
	}
	return f.egress.Try()
}

// Expect has a fence ready for a pod that comes to here, so that it doesn't wait for the start of one while it is frozen.
func (f *Enforcer) Expect(ctx context.Context, s state.Pod) error {
	if !s.NeedsLease() || f == nil {
		return nil
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.expected[s.UID] = true
	if err := f.egress.Add(s.UID, route.DeviceOf(s.UID)); err != nil {
		return err
	}
	return f.ensure(ctx)
}

// Await is allowed for a pod that waits for the lease, at most that long.
func (f *Enforcer) Await(ctx context.Context, s state.Pod, most time.Duration) error {
	if !s.NeedsLease() || f == nil {
		return f.Allowed(ctx, s)
	}
	ctx, cancel := context.WithTimeout(ctx, most)
	defer cancel()
	news, views := f.leases.WatchLease(ctx), f.leases.Watch(ctx)
	for {
		err := f.Allowed(ctx, s)
		if err == nil || api.AsError(err).Code != api.Unavailable {
			return err
		}
		select {
		case <-news:
		case <-views:
		case <-ctx.Done():
			return err
		}
	}
}

// sendLease says when the lease ends, unless that was said before. f.mu is held.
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

// pass lets the pods under the fence send until the lease ends, but copies of pods that are another node's by now, or of an earlier
// life: the kernel goes on to answer for them. f.mu is held.
func (f *Enforcer) pass(end fence.Instant) error {
	stale := map[string]bool{}
	for _, s := range f.leases.View().Pods() {
		stale[s.UID] = s.Node != f.node || f.pods.Stale(s)
	}
	var devices []string
	for uid := range f.fenced {
		if !stale[uid] {
			devices = append(devices, route.DeviceOf(uid))
		}
	}
	return f.egress.Pass(devices, end.Left(f.clock()))
}

// Without removes a pod: fence and mute let go of it, so that what is killed can die, and don't take it up again meanwhile.
func (f *Enforcer) Without(ctx context.Context, uid string, remove func() error) error {
	if f == nil { // nothing could run here
		return remove()
	}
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
	return f.allowEgress(uid)
}

func (f *Enforcer) drop(ctx context.Context, uid string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.process != nil && f.fenced[uid] {
		if _, err := f.record(f.process.Drop(ctx, uid)); err != nil && f.process != nil {
			return fmt.Errorf("taking pod %s from under the fence: %w", uid, err)
		}
	}
	delete(f.fenced, uid)
	delete(f.expected, uid)
	f.leaving[uid] = true
	return nil
}

// allowEgress lets the device of a pod of which nothing runs send again: what was sent to the pod may have to leave by it.
func (f *Enforcer) allowEgress(uid string) error {
	if f == nil {
		return nil
	}
	return f.egress.Remove(uid)
}

// FrozenSince says since when the fence has had the pod frozen, if it has.
func (f *Enforcer) FrozenSince(uid string) (since time.Time, ok bool) {
	if f == nil {
		return time.Time{}, false
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, p := range f.last.Pods {
		if p.UID == uid && p.Frozen {
			return time.Unix(0, p.Since), true
		}
	}
	return time.Time{}, false
}

func frozenIn(s fence.Status, uid string) bool {
	for _, p := range s.Pods {
		if p.UID == uid {
			return p.Frozen
		}
	}
	return false
}

// record notes what the fence has said. One that doesn't answer is given up. f.mu is held.
func (f *Enforcer) record(s fence.Status, err error) (fence.Status, error) {
	if s.Pid != 0 {
		f.last = s
	}
	if err != nil && s.Pid == 0 {
		f.lose(err)
	}
	return s, err
}

// lose gives a fence up that has ended, or doesn't answer. f.mu is held.
func (f *Enforcer) lose(why error) {
	if f.process == nil {
		return
	}
	f.log.Error("the fence is lost; another is started", "err", why)
	if err := f.process.Kill(); err != nil {
		f.log.Error("a fence that doesn't answer may freeze pods", "err", err)
	}
	f.disconnect()
}

// disconnect leaves the fence to itself. f.mu is held.
func (f *Enforcer) disconnect() {
	if f.process != nil {
		_ = f.process.Close() // it may be gone
	}
	f.process, f.sentLease = nil, fence.Instant{}
}
