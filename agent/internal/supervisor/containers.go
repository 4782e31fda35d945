package supervisor

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/driver/host"
	"github.com/drover-mesh/drover/agent/internal/fencing"
	"github.com/drover-mesh/drover/agent/internal/ownership"
	"github.com/drover-mesh/drover/agent/internal/task"
	"github.com/drover-mesh/drover/agent/pod"
	"github.com/drover-mesh/drover/state"
)

// pollInterval is how often this node looks for containers that have ended, and initEvery while it waits for an init container.
const (
	pollInterval = time.Second
	initEvery    = 20 * time.Millisecond
)

// due are the containers of a pod that are to be started now: the init containers one after the other, each once it has
// succeeded, then all others; and those that have ended and whose restartPolicy and back-off ask for it.
func due(m *pod.Manifest, s pod.Status, ended func(pod.ContainerStatus) bool) []string {
	var start []string
	for _, c := range s.Containers {
		switch {
		case c.Phase == pod.Created:
			start = append(start, c.Name)
		case c.Phase == pod.Exited && WantsRestart(m, c) && ended(c):
			start = append(start, c.Name)
		}
		if c.Init && !Succeeded(c) {
			return start // what comes after it waits
		}
	}
	return start
}

func Succeeded(c pod.ContainerStatus) bool { return c.Phase == pod.Exited && c.ExitCode == 0 }

// allStarted says whether every container that isn't an init container has been started, or never will be.
func allStarted(m *pod.Manifest, s pod.Status) bool {
	for _, c := range s.Containers {
		if c.Init && c.Phase == pod.Exited && c.ExitCode != 0 {
			return true // it is started again later, or the pod has failed: nothing to wait for
		}
		if !c.Init && c.Phase == pod.Created {
			return false
		}
	}
	return true
}

// Finished says whether a pod has come to its end, and how: no container runs or will again.
func Finished(m *pod.Manifest, s pod.Status) (over bool, reason string) {
	for _, c := range s.Containers {
		switch {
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

// DescribeExit says in words how a container ended.
func DescribeExit(c pod.ContainerStatus) string {
	kind := "container"
	if c.Init {
		kind = "init container"
	}
	return fmt.Sprintf("%s %s ended with code %d", kind, c.Name, c.ExitCode)
}

// create makes a pod's network, files and bundles; nothing runs yet.
func (su *Supervisor) create(ctx context.Context, s state.Pod) error {
	netns, err := su.Router.Prepare(ctx, s, false)
	if err != nil {
		return err
	}
	return su.Driver.Create(ctx, s, netns)
}

// Start creates a pod and starts it; it returns when all of its containers were started, or one of the init containers has
// failed, which is no error.
func (su *Supervisor) Start(ctx context.Context, s state.Pod) error {
	if err := su.create(ctx, s); err != nil {
		return err
	}
	m, err := pod.ParseManifest(s.Manifest)
	if err != nil {
		return err
	}
	if err := su.Fence.Await(ctx, s, fencing.LeaseWait); err != nil {
		return err
	}
	for {
		status, err := su.advance(ctx, s, m)
		if err != nil || allStarted(m, status) {
			return err
		}
		if !task.Sleep(ctx, initEvery) {
			return ctx.Err()
		}
	}
}

// advance starts the containers that are due, and returns what the pod does then.
func (su *Supervisor) advance(ctx context.Context, s state.Pod, m *pod.Manifest) (pod.Status, error) {
	status, err := su.Runtime.Status(s.UID)
	if err != nil {
		return status, err
	}
	now := time.Now()
	start := due(m, status, func(c pod.ContainerStatus) bool {
		if !su.backOffs.due(host.RootID(s.UID, c.Name), c.Exited, now) {
			return false
		}
		su.Log.Info("a container has ended and is started again", "pod", s.Name, "container", c.Name, "exit_code", c.ExitCode)
		return true
	})
	if len(start) > 0 {
		if err := su.Fence.Allowed(ctx, s); err != nil {
			return status, err
		}
	}
	var errs []error
	for _, name := range start {
		errs = append(errs, su.Runtime.Start(ctx, s.UID, name))
	}
	if err := errors.Join(errs...); err != nil || len(start) == 0 {
		return status, err
	}
	return su.Runtime.Status(s.UID)
}

// Run goes on with the pods of this node, as their containers end, until ctx ends. arriving says which are on their
// way to here: those are a move's.
func (su *Supervisor) Run(ctx context.Context, arriving func(uid string) bool) {
	for task.Sleep(ctx, pollInterval) {
		for _, s := range su.State.View().Pods() {
			if _, ok := su.Owner.Owns(s); !ok || s.Deleting || s.Stopped || arriving(s.UID) || su.upToDate(s) || !su.Owner.TryLockFor(ownership.Maintenance, s.UID) {
				continue
			}
			// It may have been moved or removed since the look.
			if now, ok := su.Owner.Owns(s); ok && now.Epoch == s.Epoch && !now.Deleting && !now.Stopped {
				if err := su.reconcile(ctx, now); err != nil && ctx.Err() == nil {
					su.Log.Error("going on with a pod", "pod", s.Name, "err", err)
				}
			}
			su.Owner.Unlock(s.UID)
		}
	}
}

// upToDate says that no container of a pod is to be started, or limited after a move. It need not be taken then, from who may
// want to move it just now.
func (su *Supervisor) upToDate(s state.Pod) bool {
	if anew, err := su.Owner.AwaitsStart(s); anew || err != nil { // what is here is of an earlier life
		return true
	}
	if !su.Runtime.Ready(s.UID) || su.Teardown.Failure(s.UID) != "" {
		return true
	}
	spec, err := su.Runtime.Spec(s.UID) // its manifest need not be parsed each second
	if err != nil || !su.Runtime.Settled(s.UID) {
		return false
	}
	status, err := su.Runtime.Status(s.UID)
	return err == nil && len(due(spec.Manifest, status, func(pod.ContainerStatus) bool { return true })) == 0
}

// reconcile advances a pod that was created since this host's last boot.
func (su *Supervisor) reconcile(ctx context.Context, s state.Pod) error {
	if !su.Runtime.Ready(s.UID) {
		return nil
	}
	if err := su.Runtime.Settle(ctx, s.UID); err != nil {
		return err
	}
	m, err := pod.ParseManifest(s.Manifest)
	if err != nil {
		return err
	}
	_, err = su.advance(ctx, s, m)
	return err
}

// Restart implements [driver.Supervisor].
func (su *Supervisor) Restart(ctx context.Context, s state.Pod) error {
	if err := su.Runtime.Reset(ctx, s.UID); err != nil && !errors.Is(err, pod.ErrNotFound) {
		return fmt.Errorf("starting pod %s: %w", s.Name, err)
	}
	return su.Start(ctx, s)
}

// Interrupted implements [driver.Supervisor].
func (su *Supervisor) Interrupted(s state.Pod) (bool, error) {
	if su.Runtime.Ready(s.UID) {
		return false, nil
	}
	status, err := su.Runtime.Status(s.UID)
	if errors.Is(err, pod.ErrNotFound) {
		return false, driver.ErrNotFound
	}
	if err != nil {
		return false, err
	}
	m, err := pod.ParseManifest(s.Manifest)
	if err != nil {
		return false, err
	}
	finished, _ := Finished(m, status)
	return !finished, nil
}
