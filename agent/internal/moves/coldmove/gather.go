package coldmove

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
)

// RunGather lets the leader bring together the volumes of applied pods that wait for them, until ctx ends. A database that moves
// leaves behind the volume to which a Job writes its backups, and the next Job needs both.
func (m *Mover) RunGather(ctx context.Context, leads func() bool, readiness func() cluster.Readiness) {
	loop := task.Loop{Wake: task.On(m.Proposer.Watch(ctx)), Rest: retryInterval}
	pause := failureInterval
	loop.RunTimed(ctx, func(ctx context.Context) (again time.Duration, errs error) {
		if !leads() || m.view().FeatureLevel() < state.LevelWorkloads {
			return 0, nil
		}
		for name, to := range wantedMoves(m.view()) {
			again = failureInterval // no commit tells of a node's return
			errs = errors.Join(errs, m.fetch(ctx, name, to, readiness()))
		}
		if errs == nil {
			pause = failureInterval
			return again, nil
		}
		m.Log.Warn("could not move a volume that a pod waits for", "err", errs)
		task.Sleep(ctx, pause) // the failed move's own commits would start the next at once
		pause = min(2*pause, targetTimeout)
		return again, nil
	})
}

// wantedMoves maps volumes to their targets. The first pod decides, so that two can't pull a volume back and forth.
func wantedMoves(v state.View) map[string]string {
	targets := map[string]string{}
	for _, o := range slices.Backward(v.Objects(state.ObjectPod)) {
		idle, to := idleVolumes(v, o)
		for _, name := range idle {
			targets[name] = to
		}
	}
	return targets
}

// idleVolumes returns the idle volumes of a pod that has no node, and the node of those in use. It returns none if moving them would not help.
func idleVolumes(v state.View, o state.Object) (idle []string, to string) {
	for _, name := range v.AwaitedVolumes(o) {
		volume, _ := v.Volume(name)
		switch holder, held := v.PodByUID(volume.Pod); {
		case !held || v.Finished(holder):
			idle = append(idle, name)
		case holder.Migration != "" || to != "" && to != volume.Node:
			return nil, ""
		default:
			to = volume.Node
		}
	}
	if to == "" || len(v.PolicyViolations(state.Pod{Manifest: o.Manifest}, to, state.Measurements{}, nil)) > 0 {
		return nil, ""
	}
	return idle, to
}

// fetch moves an idle volume, with the finished pod that holds it.
func (m *Mover) fetch(ctx context.Context, name, to string, ready cluster.Readiness) (err error) {
	volume, _ := m.view().Volume(name)
	switch holder, held := m.view().PodByUID(volume.Pod); {
	case volume.Node == to, ready(volume.Node) != "", ready(to) != "":
	case held:
		_, err = m.MovePod(ctx, holder, to)
	default:
		_, err = m.MoveVolume(ctx, name, to)
	}
	return err
}
