package supervisor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/drover-mesh/drover/agent/internal/custody/fencing"
	"github.com/drover-mesh/drover/agent/internal/node/events"
	"github.com/drover-mesh/drover/agent/pod"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
)

// How often containers are checked.
const (
	pollInterval     = time.Second           // for the end of a back-off or of a lock, which have no signal
	initPollInterval = 20 * time.Millisecond // while a user waits for an init container
)

// due returns the containers of a pod that should start now. Init containers start one at a time, each after the previous one
// has succeeded, and then all the others start. An exited container is due if its restartPolicy and backOffOver allow it.
// See holdsBack for sidecars and hooks.
func due(m *pod.Manifest, status pod.Status, backOffOver func(pod.ContainerStatus) bool) []string {
	if WorkDone(m, status) {
		return nil
	}
	var start []string
	held := false
	for _, c := range status.Containers {
		switch {
		case c.Phase == pod.Created && !held:
			start = append(start, c.Name)
		case c.Phase == pod.Exited && WantsRestart(m, c) && backOffOver(c):
			start = append(start, c.Name)
		}
		held = held || holdsBack(m, c)
		if c.Init && !c.Sidecar && !Succeeded(c) {
			return start // the later containers wait for it
		}
	}
	return start
}

func exited(c pod.ContainerStatus) bool { return c.Phase == pod.Exited }

// Succeeded reports whether a container has exited with code 0.
func Succeeded(c pod.ContainerStatus) bool { return c.Phase == pod.Exited && c.ExitCode == 0 }

// allStarted reports whether all regular containers have started, or the rest is left to Run.
func allStarted(m *pod.Manifest, status pod.Status) bool {
	for _, c := range status.Containers {
		if c.Init && c.Phase == pod.Exited && c.ExitCode != 0 {
			return true // it is restarted later, or the pod has failed
		}
		if c.Phase != pod.Created && holdsBack(m, c) {
			return true // probes and hooks run only once the pod is unlocked
		}
		if !c.Init && c.Phase == pod.Created {
			return false
		}
	}
	return true
}

// Finished reports whether no container of a pod runs or will run again. reason describes a failure, if there was one.
func Finished(m *pod.Manifest, status pod.Status) (finished bool, reason string) {
	if sidecarRuns(status) {
		return false, ""
	}
	return outcome(m, status)
}

// outcome is Finished without the sidecars, whose exit codes don't count.
func outcome(m *pod.Manifest, status pod.Status) (done bool, reason string) {
	for _, c := range status.Containers {
		switch {
		case c.Sidecar:
		case c.Phase == pod.Exited && c.Init && c.ExitCode != 0 && !WantsRestart(m, c):
			return true, DescribeExit(c)
		case c.Init && Succeeded(c):
		case c.Phase != pod.Exited || WantsRestart(m, c):
			return false, ""
		case c.ExitCode != 0 && reason == "":
			reason = DescribeExit(c)
		}
	}
	return true, reason
}

// DescribeExit describes how a container exited.
func DescribeExit(c pod.ContainerStatus) string {
	kind := "container"
	if c.Sidecar {
		kind = "sidecar"
	} else if c.Init {
		kind = "init container"
	}
	if c.OOMKilled {
		return fmt.Sprintf("%s %s ran out of memory (%s, exit code %d)", kind, c.Name, ExitReason(c), c.ExitCode)
	}
	if c.ExitCode == unobserved {
		return fmt.Sprintf("%s %s was ended by a reboot, or its exit code is unknown", kind, c.Name)
	}
	return fmt.Sprintf("%s %s exited with code %d", kind, c.Name, c.ExitCode)
}

// ExitReason returns Kubernetes' word for why a container last exited, or "" if its exit code says it all.
func ExitReason(c pod.ContainerStatus) string {
	if c.OOMKilled {
		return "OOMKilled"
	}
	return ""
}

// create sets up a pod's network, files and bundles. It starts nothing.
func (su *Supervisor) create(ctx context.Context, p state.Pod) error {
	netns, err := su.Router.Prepare(ctx, p, false)
	if err != nil {
		return err
	}
	if err := su.wakeSharers(ctx, p); err != nil {
		return err
	}
	defer su.volumes.Lock(p.Needs.Volumes...)()
	if err := su.checkVolumes(p.UID, p.Needs.Volumes); err != nil {
		return err
	}
	p.Borrowed = su.volumesInUse(p) // whoever holds them, their directories must stay
	if err := su.Driver.Create(ctx, p, netns); err != nil {
		return err
	}
	return su.provideInputs(ctx, p)
}

// Start creates a locked pod and starts its first containers. It leaves the others to Run: an init container may wait for
// another pod, or never end.
func (su *Supervisor) Start(ctx context.Context, p state.Pod) error {
	if err := su.create(ctx, p); err != nil {
		return err
	}
	m, err := pod.ParseManifest(p.Manifest)
	if err != nil {
		return err
	}
	if err := su.Fence.Await(ctx, p, fencing.LeaseWait); err != nil {
		return err
	}
	_, err = su.advance(ctx, p, m)
	return err
}

// advance starts the containers that are due, and returns the pod's status afterwards.
func (su *Supervisor) advance(ctx context.Context, p state.Pod, m *pod.Manifest) (pod.Status, error) {
	status, err := su.Runtime.Status(p.UID)
	if err != nil {
		return status, err
	}
	now := time.Now()
	start := due(m, status, func(c pod.ContainerStatus) bool { return mayRestart(c, now) })
	if len(start) > 0 {
		if slices.ContainsFunc(status.Containers, exited) && su.MemoryLost(ctx, p.UID) { // recovery is about to report that; a restart would hide it
			return status, nil
		}
		if err := su.Fence.Allowed(ctx, p); err != nil {
			return status, err
		}
	}
	var errs []error
	for _, c := range status.Containers {
		if !slices.Contains(start, c.Name) {
			continue
		}
		if err := su.renewRoot(ctx, p, c); err != nil {
			errs = append(errs, fmt.Errorf("restarting container %s: %w", c.Name, err))
			continue
		}
		if c.Phase == pod.Exited {
			su.Log.Info("restarting a container that has exited", "pod", p.Name, "container", c.Name, "exit_code", c.ExitCode, "reason", DescribeExit(c))
			su.Events.Emit(restartEvent(p, c))
		}
		errs = append(errs, su.Runtime.StartAfter(ctx, p.UID, c.Name, backOff(c)))
	}
	if err := errors.Join(errs...); err != nil || len(start) == 0 {
		return status, err
	}
	su.Changed.Notify()
	return su.Runtime.Status(p.UID)
}

// restartEvent says why a container is restarted.
func restartEvent(p state.Pod, c pod.ContainerStatus) events.Event {
	exit := DescribeExit(c)
	e := events.Event{Type: events.Warning, Reason: cmp.Or(ExitReason(c), "Restarted"), Pod: p.Name, Series: exit, Message: exit + "; restarting it"}
	if wait := backOff(c); wait > 0 {
		e.Message += " after a back-off of " + wait.String()
	}
	if Succeeded(c) {
		e.Type = events.Normal
	}
	return e
}

// Run starts the containers of this node's pods as they become due, until ctx ends. It skips the pods for which arriving
// reports an incoming move.
func (su *Supervisor) Run(ctx context.Context, arriving func(uid string) bool) {
	var stopping sync.WaitGroup
	defer stopping.Wait()
	failed := failures{}
	removing := &removals{owner: su.Owner, remove: su.stopAndDelete, running: &stopping, log: su.Log, failed: map[string]*task.Logger{}}
	loop := task.Loop{Wake: task.On(su.Changed.Watch(ctx)), Rest: initPollInterval, Failed: task.LogOnce(su.Log.Error, "reconciling a pod's containers")}
	loop.RunTimed(ctx, func(ctx context.Context) (again time.Duration, errs error) {
		v := su.State.View()
		removing.forgetRemoved(v)
		for _, p := range v.PodsAt(su.Node.Name) {
			if _, ours := su.Owner.Owns(p); ours && !p.Deleting && !arriving(p.UID) && (p.Stopped || v.PodReady(p.UID) && su.upToDate(p)) {
				continue // its next change has a signal
			}
			again = pollInterval
			if p.Deleting && !arriving(p.UID) {
				removing.start(ctx, su.State.View(), p)
			}
			if _, ok := su.Owner.Owns(p); !ok || p.Deleting || p.Stopped || arriving(p.UID) {
				continue
			}
			if err := failed.recent(p.UID); err != nil {
				errs = errors.Join(errs, err)
				continue
			}
			if _, awaited := su.awaited.Load(p.UID); awaited || su.upToDate(p) || !su.lockRunnable(p) {
				continue
			}
			if err := su.reconcile(ctx, p); err != nil {
				errs = errors.Join(errs, failed.add(p.UID, fmt.Errorf("pod %s: %w", p.Name, err)))
			}
			if su.onlySidecarsRun(p) { // other pods must not wait for their grace period
				stopping.Go(func() { su.stopSidecars(ctx, p) })
				continue
			}
			su.Owner.Unlock(p.UID)
		}
		return again, errs
	})
}

// upToDate reports whether a pod has no container to start or stop, no exit to report, and no limits to apply after a move. Run checks
// this first, so that it does not lock a pod that a user may be about to move.
func (su *Supervisor) upToDate(p state.Pod) bool {
	if startsOver, err := su.Owner.AwaitsStart(p); startsOver || err != nil { // the local copy belongs to an earlier incarnation
		return true
	}
	if !su.Runtime.Ready(p.UID) || su.Sleep.Has(p.UID) || su.Teardown.Failure(p.UID) != "" || su.awaitsInputs(p.UID) {
		return true
	}
	spec, err := su.Runtime.Spec(p.UID) // avoids parsing the manifest every second
	if err != nil || !su.Runtime.Settled(p.UID) {
		return false
	}
	status, err := su.Runtime.Status(p.UID)
	return err == nil && len(due(spec.Manifest, status, func(pod.ContainerStatus) bool { return true })) == 0 &&
		len(unreportedExits(spec.Manifest, status)) == 0 && (!sidecarRuns(status) || !WorkDone(spec.Manifest, status))
}

// reconcile applies a pod's limits, starts its due containers and reports final exits, if the pod was created since the last boot.
func (su *Supervisor) reconcile(ctx context.Context, p state.Pod) error {
	if !su.Runtime.Ready(p.UID) || su.Sleep.Has(p.UID) {
		return nil
	}
	if err := su.Runtime.Settle(ctx, p.UID); err != nil {
		return err
	}
	m, err := pod.ParseManifest(p.Manifest)
	if err != nil {
		return err
	}
	status, err := su.advance(ctx, p, m)
	return errors.Join(err, su.reportExits(p, m, status))
}

// Restart is Start for a pod that ran here before. It keeps its files, and all its containers run again.
func (su *Supervisor) Restart(ctx context.Context, p state.Pod) error {
	if err := su.Runtime.Reset(ctx, p.UID); err != nil && !errors.Is(err, pod.ErrNotFound) {
		return fmt.Errorf("starting pod %s: %w", p.Name, err)
	}
	return su.Start(ctx, p)
}
