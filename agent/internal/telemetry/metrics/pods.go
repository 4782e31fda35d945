package metrics

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/sys/disk"
	"github.com/drover-mesh/drover/configs"
	"github.com/drover-mesh/drover/state"
)

var (
	podsByPhase     = gauge("drover_pods", "This node's pods, by phase.", "phase")
	fencedPods      = gauge("drover_fenced_pods", "Pods that this node has frozen because its lease has expired.")
	restarts        = counter("drover_container_restarts_total", "Restarts of a pod's containers. The count moves with the pod.", "pod")
	standbyInterval = gauge("drover_standby_interval_seconds", "How often a pod's standby should be updated.", "pod")
	standbyLag      = gauge("drover_standby_lag_seconds", "Age of a pod's latest standby. It is absent while there is none.", "pod")
	pageStoreUsed   = gauge("drover_page_store_used_bytes", "Memory of incoming pods in pageStore.dir.")
)

var phases = []api.PodPhase{
	api.PodPending, api.PodRunning, api.PodFrozen, api.PodMigrating, api.PodTerminating, api.PodSucceeded, api.PodFailed, api.PodStopped,
	api.PodSleeping,
}

// podsTimeout is how long a scrape waits for a new sample of the pods. After that it serves the previous one.
const podsTimeout = 100 * time.Millisecond

// podCollector reads the pods of this node.
type podCollector struct {
	config  configs.Config
	from    Sources
	log     *slog.Logger
	sampler *sampler[podSample]
}

// podSample is what takes files or the fence's lock to find out.
type podSample struct {
	phases    map[api.PodPhase]int
	fenced    int
	restarts  []podRestarts // the highest first
	pageStore int64
}

type podRestarts struct {
	pod   string
	count int
}

func newPodCollector(config configs.Config, from Sources, log *slog.Logger) *podCollector {
	c := &podCollector{config: config, from: from, log: log}
	c.sampler = newSampler(c.read)
	return c
}

func (c *podCollector) read(ctx context.Context, _ *podSample) *podSample {
	pods, err := c.from.Pods.ListPods(ctx, true)
	if err != nil { // the node has not heard of the mesh yet, as drover_ready shows
		return nil
	}
	sample := &podSample{phases: map[api.PodPhase]int{}}
	for _, p := range pods {
		sample.phases[p.Phase]++
		if _, fenced := c.from.Fence.FrozenSince(p.UID); fenced {
			sample.fenced++
		}
		r := podRestarts{pod: p.Name}
		for _, container := range p.Containers {
			r.count += container.Restarts
		}
		// An unknown count is left out, because one that dips to 0 and returns would look like new restarts.
		unknown := slices.ContainsFunc(p.Containers, func(c api.Container) bool { return c.State == "" })
		if !unknown && p.Phase != api.PodMigrating {
			sample.restarts = append(sample.restarts, r)
		}
	}
	slices.SortStableFunc(sample.restarts, func(a, b podRestarts) int { return cmp.Compare(b.count, a.count) })
	sample.restarts = sample.restarts[:min(len(sample.restarts), maxPods)]
	if sample.pageStore, _, err = disk.Usage(c.config.PageStore.Dir); err != nil { // it has a few files for each incoming pod
		c.log.Warn("could not measure the page store", "err", err)
	}
	return sample
}

func (c *podCollector) collect(s scrape) {
	c.collectStandbys(s)
	sample := c.sampler.get(podsTimeout)
	if sample == nil {
		return
	}
	for _, phase := range phases {
		s.add(podsByPhase, float64(sample.phases[phase]), string(phase))
	}
	for _, r := range sample.restarts {
		s.add(restarts, float64(r.count), r.pod)
	}
	s.add(fencedPods, float64(sample.fenced))
	s.add(pageStoreUsed, float64(sample.pageStore))
}

// collectStandbys reports the standbys of this node's pods. If there are too many, it reports the most overdue.
func (c *podCollector) collectStandbys(s scrape) {
	pods := slices.DeleteFunc(c.from.Quorum.View().PodsAt(c.config.Node), func(p state.Pod) bool {
		return p.Standby == nil || p.Stopped || p.Deleting
	})
	due := func(p state.Pod) time.Time { return p.Standby.Taken.Add(p.Standby.Every) }
	slices.SortStableFunc(pods, func(a, b state.Pod) int { return due(a).Compare(due(b)) })
	for _, p := range pods[:min(len(pods), maxPods)] {
		s.add(standbyInterval, p.Standby.Every.Seconds(), p.Name)
		if p.Standby.Checkpoint != "" {
			s.add(standbyLag, max(0, time.Since(p.Standby.Taken).Seconds()), p.Name)
		}
	}
}
