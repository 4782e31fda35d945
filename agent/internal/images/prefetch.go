package images

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/drover-mesh/drover/agent/internal/cluster"
	"github.com/drover-mesh/drover/agent/internal/task"
	"github.com/drover-mesh/drover/state"
)

const (
	// prefetchDelay is how soon after a change this node looks whether it lacks layers, and tries again to get them.
	prefetchDelay = 10 * time.Second
	// prefetchInterval is how often it looks all the same: what isn't asked for is collected after a day.
	prefetchInterval = time.Hour
)

// RunPrefetch fetches ahead the layers of pods that would begin here if their node were lost, until ctx ends: that node may be
// the only one that has them.
func (f *Fetcher) RunPrefetch(ctx context.Context, mesh cluster.State, ready func() cluster.Readiness) {
	var seen uint64
	var provided time.Time
	said := ""
	for task.Sleep(ctx, prefetchDelay) {
		v := mesh.View()
		if said == "" && v.Index() == seen && time.Since(provided) < prefetchInterval {
			continue
		}
		seen, provided = v.Index(), time.Now()
		err := f.prefetch(ctx, v, ready())
		if err == nil {
			said = ""
		} else if now := err.Error(); now != said && ctx.Err() == nil {
			said = now
			f.log.Warn("fetching layers of pods that may have to begin here", "err", err)
		}
	}
}

func (f *Fetcher) prefetch(ctx context.Context, v state.View, ready cluster.Readiness) error {
	var errs []error
	for _, s := range v.Pods() {
		if !s.NeedsLease() || s.Node == f.node || s.Migration != "" {
			continue
		}
		if d := state.Schedule(v, state.Request{Pod: &s, Fresh: true, Ready: ready}); d.Node != f.node {
			continue
		}
		if err := f.CopyLayers(ctx, s.Layers()); err != nil {
			errs = append(errs, fmt.Errorf("pod %s: %w", s.Name, err))
		}
	}
	return errors.Join(errs...)
}
