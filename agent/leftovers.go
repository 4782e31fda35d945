package agent

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/pod"
	"github.com/drover-mesh/drover/state"
)

// leftovers removes what this host still has of pods that the mesh has started elsewhere while this node was lost. Their copies
// here are stale: they never run again, and no packet of them leaves.
type leftovers struct {
	pods  *pods
	peers *http.Client
	// swept are the epochs at which nothing was left of pods, by their UIDs.
	swept map[string]uint64
}

func newLeftovers(p *pods, peers *http.Client) *leftovers {
	return &leftovers{pods: p, peers: peers, swept: map[string]uint64{}}
}

// keep looks again and again until ctx ends.
func (l *leftovers) keep(ctx context.Context, arriving func(uid string) bool) {
	changes := l.pods.ledger.Watch(ctx)
	for {
		if err := l.sweep(ctx, arriving); err != nil && ctx.Err() == nil {
			l.pods.log.Error("removing copies of pods that run elsewhere now", "err", err)
		}
		again, cancel := context.WithTimeout(ctx, repairEvery)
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

func (l *leftovers) sweep(ctx context.Context, arriving func(uid string) bool) error {
	found, err := l.found()
	errs := []error{err}
	for _, s := range found {
		last := l.isLast(ctx, s)
		if arriving(s.UID) || !l.pods.take(s.UID) {
			continue
		}
		// What was read before the claim is stale.
		if v := l.pods.ledger.View(); !concerns(v, l.pods.node, s.UID) {
			if err := l.remove(ctx, v, s, last); err != nil {
				errs = append(errs, fmt.Errorf("pod %s: %w", s.Name, err))
			}
		}
		l.pods.give(s.UID)
	}
	return errors.Join(errs...)
}

// isLast says whether the files that are here may be the last of a pod: it is to go on from its standby, and nobody knows that it has.
func (l *leftovers) isLast(ctx context.Context, s state.Pod) bool {
	now, ok := l.pods.ledger.View().Pod(s.Name)
	if !ok || now.UID != s.UID || now.Deleting || !beginsAnew(now) || now.Origin.Kind != state.OriginStandby || now.Standby.Checkpoint != "" {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, repairEvery)
	defer cancel()
	there, err := api.NewPeerClient(l.peers, l.pods.node, now.Node).GetPod(ctx, now.Name)
	return err != nil || there.Epoch != now.Epoch || there.Phase != api.PodRunning
}

func (l *leftovers) remove(ctx context.Context, v state.View, s state.Pod, last bool) error {
	if last {
		return l.pods.router.RemovePod(ctx, s.UID)
	}
	if err := l.pods.removePod(ctx, s, true); err != nil { // its volumes are where it is
		return err
	}
	now, _ := v.Pod(s.Name)
	l.pods.log.Warn("a copy of a pod that was started elsewhere is removed", "pod", s.Name, "uid", s.UID, "now_at", now.Node, "epoch", now.Epoch)
	l.swept[s.UID] = now.Epoch
	return nil
}

// found are the pods with a failover policy of which this host may have something, and that are none of this node's business
// any more: started elsewhere, or removed since.
func (l *leftovers) found() ([]state.Pod, error) {
	v := l.pods.ledger.View()
	ours := map[string]bool{}
	for _, d := range v.Duties(l.pods.node) {
		ours[d.Pod.UID] = true
	}
	var all []state.Pod
	// That an agent was killed while it removed one shows nowhere: once in its life each removes all that it may have.
	for _, s := range v.Pods() {
		if s.Origin != nil && s.Origin.From == l.pods.node && l.swept[s.UID] < s.Epoch && !ours[s.UID] {
			all = append(all, s)
		}
	}
	here, err := l.pods.runtime.UIDs()
	if err != nil {
		return all, err
	}
	for _, uid := range here {
		if ours[uid] || slices.ContainsFunc(all, func(s state.Pod) bool { return s.UID == uid }) {
			continue
		}
		spec, err := l.pods.runtime.Spec(uid)
		if errors.Is(err, pod.ErrNotFound) {
			continue
		}
		if err != nil {
			return all, err
		}
		if spec.Manifest.Failover() != "" {
			all = append(all, remains(spec))
		}
	}
	return all, nil
}

// remains is as much of a pod as its removal from a host takes.
func remains(spec pod.Spec) state.Pod {
	s := state.Pod{Name: spec.Name, UID: spec.UID}
	for _, c := range spec.Containers {
		s.Containers = append(s.Containers, state.Container{Name: c.Name})
	}
	return s
}

// concerns says whether a node has anything to do with a pod, as the mesh has it.
func concerns(v state.View, node, uid string) bool {
	return slices.ContainsFunc(v.Duties(node), func(d state.Duty) bool { return d.Pod.UID == uid })
}
