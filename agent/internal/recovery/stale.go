package recovery

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/cluster"
	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/network"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/ownership"
	"github.com/drover-mesh/drover/agent/internal/teardown"
	"github.com/drover-mesh/drover/state"
)

// StaleCopies removes what this host still has of pods that the mesh has started elsewhere while this node was lost. Their copies
// here are stale: they never run again, and no packet of them leaves.
type StaleCopies struct {
	Driver   podDriver
	Node     *node.Node
	State    cluster.State
	Owner    *ownership.Owner
	Router   *network.Router
	Teardown *teardown.Teardown
	Log      *slog.Logger
	Peers    *http.Client
	// swept are the epochs at which nothing was left of pods, by their UIDs.
	swept map[string]uint64
}

// Run looks again and again until ctx ends.
func (sc *StaleCopies) Run(ctx context.Context, arriving func(uid string) bool) {
	sc.swept = map[string]uint64{}
	changes := sc.State.Watch(ctx)
	for {
		if err := sc.sweep(ctx, arriving); err != nil && ctx.Err() == nil {
			sc.Log.Error("removing copies of pods that run elsewhere now", "err", err)
		}
		again, cancel := context.WithTimeout(ctx, reconcileInterval)
		select {
		case <-changes:
		case <-again.Done():
		}
		cancel()
		if ctx.Err() != nil {
			return
		}
	}
}

func (sc *StaleCopies) sweep(ctx context.Context, arriving func(uid string) bool) error {
	found, err := sc.found()
	errs := []error{err}
	for _, s := range found {
		last := sc.isLast(ctx, s)
		if arriving(s.UID) || !sc.Owner.TryLock(s.UID) {
			continue
		}
		// What was read before the claim is stale.
		if v := sc.State.View(); !concerns(v, sc.Node.Name, s.UID) {
			if err := sc.remove(ctx, v, s, last); err != nil {
				errs = append(errs, fmt.Errorf("pod %s: %w", s.Name, err))
			}
		}
		sc.Owner.Unlock(s.UID)
	}
	return errors.Join(errs...)
}

// isLast says whether the files that are here may be the last of a pod: it is to go on from its standby, and nobody knows that it has.
func (sc *StaleCopies) isLast(ctx context.Context, s state.Pod) bool {
	now, ok := sc.State.View().Pod(s.Name)
	if !ok || now.UID != s.UID || now.Deleting || !ownership.StartsOver(now) || now.Origin.Kind != state.OriginStandby || now.Standby.Checkpoint != "" {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, reconcileInterval)
	defer cancel()
	there, err := api.NewPeerClient(sc.Peers, sc.Node.Name, now.Node).GetPod(ctx, now.Name)
	return err != nil || there.Epoch != now.Epoch || there.Phase != api.PodRunning
}

func (sc *StaleCopies) remove(ctx context.Context, v state.View, s state.Pod, last bool) error {
	if last {
		return sc.Router.RemovePod(ctx, s.UID)
	}
	if err := sc.Teardown.RemovePod(ctx, s, true); err != nil { // its volumes are where it is
		return err
	}
	now, _ := v.Pod(s.Name)
	sc.Log.Warn("a copy of a pod that was started elsewhere is removed", "pod", s.Name, "uid", s.UID, "now_at", now.Node, "epoch", now.Epoch)
	sc.swept[s.UID] = now.Epoch
	return nil
}

// found are the pods with a failover policy of which this host may have something, and that are none of this node's business
// any more: started elsewhere, or removed since.
func (sc *StaleCopies) found() ([]state.Pod, error) {
	v := sc.State.View()
	ours := map[string]bool{}
	for _, d := range v.Duties(sc.Node.Name) {
		ours[d.Pod.UID] = true
	}
	var all []state.Pod
	// That an agent was killed while it removed one shows nowhere: once in its life each removes all that it may have.
	for _, s := range v.Pods() {
		if s.Origin != nil && s.Origin.From == sc.Node.Name && sc.swept[s.UID] < s.Epoch && !ours[s.UID] {
			all = append(all, s)
		}
	}
	here, err := sc.Driver.UIDs()
	if err != nil {
		return all, err
	}
	for _, uid := range here {
		if ours[uid] || slices.ContainsFunc(all, func(s state.Pod) bool { return s.UID == uid }) {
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
			all = append(all, remains(uid, info))
		}
	}
	return all, nil
}

// remains is as much of a pod as its removal from a host takes.
func remains(uid string, info driver.Info) state.Pod {
	s := state.Pod{Name: info.Name, UID: uid}
	for _, name := range info.Containers {
		s.Containers = append(s.Containers, state.Container{Name: name})
	}
	return s
}

// concerns says whether a node has anything to do with a pod, as the mesh has it.
func concerns(v state.View, node, uid string) bool {
	return slices.ContainsFunc(v.Duties(node), func(d state.Duty) bool { return d.Pod.UID == uid })
}
