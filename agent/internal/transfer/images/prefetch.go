package images

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
)

const (
	// prefetchDelay is how soon after a change or a failure this node checks for missing layers.
	prefetchDelay = 10 * time.Second
	// prefetchInterval is how often it checks without a change. Layers that are not requested for a day are garbage-collected.
	prefetchInterval = time.Hour
)

// RunPrefetch fetches the layers of pods that would fail over to this node, until ctx ends. A pod's current node may be the
// only one that has them.
func (f *Fetcher) RunPrefetch(ctx context.Context, mesh cluster.State, ready func() cluster.Readiness, measurer *cluster.Measurer) {
	loop := task.Loop{
		Wake: task.On(mesh.Watch(ctx)), Every: prefetchInterval, Rest: prefetchDelay,
		Failed: task.LogOnce(f.log.Warn, "could not prefetch the layers of pods that may fail over to this node"),
	}
	task.Sleep(ctx, prefetchDelay)
	loop.RunTimed(ctx, func(ctx context.Context) (again time.Duration, err error) {
		if err = f.prefetch(ctx, mesh.View(), ready(), measurer.Cached()); err != nil {
			again = prefetchDelay // the return of a node causes no commit
		}
		return again, err
	})
}

func (f *Fetcher) prefetch(ctx context.Context, v state.View, ready cluster.Readiness, measured state.Measurements) error {
	var errs []error
	for _, s := range mayFailOver(v, f.node) {
		if d := state.Schedule(v, state.Request{Pod: &s, Fresh: true, Ready: ready, Measured: measured}); d.Node != f.node {
			continue
		}
		if err := f.CopyLayers(ctx, s.Layers()); err != nil {
			errs = append(errs, fmt.Errorf("pod %s: %w", s.Name, err))
		}
	}
	return errors.Join(errs...)
}

// mayFailOver returns the other nodes' pods that have a failover policy. It reads no pod of a node without a lease.
func mayFailOver(v state.View, self string) (pods []state.Pod) {
	for _, node := range v.LeaseHolders() {
		if node != self {
			pods = append(pods, slices.DeleteFunc(v.PodsAt(node), func(p state.Pod) bool { return !p.NeedsLease() || p.Migration != "" })...)
		}
	}
	return pods
}
