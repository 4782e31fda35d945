package recovery

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/custody/copies"
	"github.com/drover-mesh/drover/agent/internal/custody/ownership"
	"github.com/drover-mesh/drover/agent/internal/custody/teardown"
	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/network/routing"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
)

// StaleCopies removes this node's copies of pods that failed over while it was lost. Those copies never run again, and none of
// their packets leave.
type StaleCopies struct {
	Driver   podDriver
	Node     *node.Node
	State    cluster.State
	Copies   *copies.Store
	Owner    *ownership.Owner
	Router   *routing.Router
	Teardown *teardown.Teardown
	Log      *slog.Logger
	Peers    *http.Client
	// swept holds, by pod UID, the epoch at which the pod's stale copy was removed.
	swept map[string]uint64
}

// Run removes stale copies on each state change, and periodically, until ctx ends.
func (sc *StaleCopies) Run(ctx context.Context, arriving func(uid string) bool) {
	sc.swept = map[string]uint64{}
	loop := task.Loop{Wake: task.On(sc.State.Watch(ctx)), Failed: task.LogOnce(sc.Log.Error, "removing copies of pods that run elsewhere now")}
	loop.Run(ctx, func(ctx context.Context) error { return sc.sweep(ctx, arriving) })
}

func (sc *StaleCopies) sweep(ctx context.Context, arriving func(uid string) bool) error {
	candidates, err := sc.candidates()
	errs := []error{err}
	for _, pod := range candidates {
		last := sc.mayBeLastCopy(ctx, pod)
		if arriving(pod.UID) {
			continue
		}
		if !sc.Owner.TryLock(pod.UID) {
			if !last {
				errs = append(errs, sc.interrupt(ctx, pod.UID))
			}
			continue
		}
		// Read the state again: it may have changed before the pod was locked.
		if v := sc.State.View(); !hasDuty(v, sc.Node.Name, pod.UID) {
			if err := sc.remove(ctx, v, pod, last); err != nil {
				errs = append(errs, fmt.Errorf("pod %s: %w", pod.Name, err))
			}
		}
		sc.Owner.Unlock(pod.UID)
	}
	return errors.Join(errs...)
}

// interrupt kills a locked pod that has failed over from here. If the fence has frozen it during a dump, CRIU waits for it for ever,
// and the lock is never released.
func (sc *StaleCopies) interrupt(ctx context.Context, uid string) error {
	v := sc.State.View()
	now, _ := v.PodByUID(uid)
	failedOver := ownership.StartsOver(now) && now.Origin.From == sc.Node.Name ||
		slices.ContainsFunc(sc.Copies.Left(v), func(c state.Copy) bool { return c.UID == uid })
	if !failedOver || hasDuty(v, sc.Node.Name, uid) {
		return nil
	}
	if err := sc.Router.RemovePod(ctx, uid); err != nil { // first, or its connections would be reset
		return err
	}
	return sc.Driver.KillFenced(uid)
}

// mayBeLastCopy reports whether a removal could discard a pod's only files. That is so while the pod is failing over to its
// standby and is not known to run there.
func (sc *StaleCopies) mayBeLastCopy(ctx context.Context, pod state.Pod) bool {
	v := sc.State.View()
	now, ok := v.Pod(pod.Name)
	kept := slices.ContainsFunc(v.CopiesAt(sc.Node.Name), func(c state.Copy) bool { return c.UID == pod.UID && c.Pending })
	if kept || !ok || now.UID != pod.UID || now.Deleting || !ownership.StartsOver(now) ||
		now.Origin.Kind != state.OriginStandby || now.Standby.Checkpoint != "" {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, reconcileInterval)
	defer cancel()
	remote, err := api.NewPeerClient(sc.Peers, sc.Node.Name, now.Node).GetPod(ctx, now.Name)
	return err != nil || remote.Epoch != now.Epoch || remote.Phase != api.PodRunning && remote.Phase != api.PodSleeping
}

// remove deletes a stale copy. If it may be the last one, only its network is removed.
func (sc *StaleCopies) remove(ctx context.Context, v state.View, pod state.Pod, last bool) error {
	if last {
		return sc.Router.RemovePod(ctx, pod.UID)
	}
	if err := sc.Teardown.RemovePod(ctx, pod, true); err != nil { // the pod has its volumes on its new node
		return err
	}
	now, _ := v.Pod(pod.Name)
	sc.Log.Warn("removed the stale copy of a pod that was started elsewhere", "pod", pod.Name, "uid", pod.UID, "now_at", now.Node, "epoch", now.Epoch)
	sc.swept[pod.UID] = now.Epoch
	return nil
}

// candidates returns the pods with a failover policy that may have a stale copy here, because they have failed over or were
// deleted.
func (sc *StaleCopies) candidates() ([]state.Pod, error) {
	v := sc.State.View()
	ours := map[string]bool{}
	for _, d := range v.Duties(sc.Node.Name) {
		ours[d.Pod.UID] = true
	}
	for _, g := range v.ColdMoves() {
		ours[g.UID] = ours[g.UID] || g.Spare() == sc.Node.Name
	}
	var all []state.Pod
	// An interrupted removal leaves no marker. So each agent process removes, once, every pod that failed over from here.
	for _, pod := range v.PodsFrom(sc.Node.Name) {
		if sc.swept[pod.UID] < pod.Epoch && !ours[pod.UID] {
			all = append(all, pod)
		}
	}
	for _, c := range sc.Copies.Left(v) {
		if !ours[c.UID] && !slices.ContainsFunc(all, func(pod state.Pod) bool { return pod.UID == c.UID }) {
			all = append(all, minimalPod(c.UID, driver.Info{Name: c.Pod, Containers: c.Containers}))
		}
	}
	here, err := sc.Driver.UIDs()
	if err != nil {
		return all, err
	}
	for _, uid := range here {
		if ours[uid] || slices.ContainsFunc(all, func(pod state.Pod) bool { return pod.UID == uid }) {
			continue
		}
		info, err := sc.Driver.Info(uid)
		if errors.Is(err, driver.ErrNotFound) {
			continue
		}
		if err != nil {
			return all, err
		}
		if info.Failover {
			all = append(all, minimalPod(uid, info))
		}
	}
	return all, nil
}

// minimalPod returns as much of a pod as is needed to remove its copy.
func minimalPod(uid string, info driver.Info) state.Pod {
	pod := state.Pod{Name: info.Name, UID: uid}
	for _, name := range info.Containers {
		pod.Containers = append(pod.Containers, state.Container{Name: name})
	}
	return pod
}

// hasDuty reports whether the committed state gives a node anything to do for a pod.
func hasDuty(v state.View, node, uid string) bool {
	return slices.ContainsFunc(v.Duties(node), func(d state.Duty) bool { return d.Pod.UID == uid }) ||
		slices.ContainsFunc(v.ColdMoves(), func(g state.ColdMove) bool { return g.UID == uid && g.Spare() == node })
}
