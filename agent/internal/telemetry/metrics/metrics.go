// Package metrics serves a node's Prometheus metrics and its health endpoints.
//
// Moves and failovers are counted as they happen. Everything else is read from the components during a scrape, except for
// what needs the disk or a lock that a move may hold: a [sampler] reads that, and the scrape does not depend on it.
package metrics

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/gossip"
	"github.com/drover-mesh/drover/agent/route"
	"github.com/drover-mesh/drover/configs"
	"github.com/drover-mesh/drover/internal/traversal"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/state/quorum"
	"github.com/drover-mesh/drover/transport"
)

// Limits on the series that name a pod or another node. docs/reference/metrics.md states them.
const (
	maxRunningMoves = 32
	maxPods         = 100
	maxPeers        = 32
	maxUnhealthy    = 10 // for each reason
)

// Sources are the components that the metrics are read from.
type Sources struct {
	Quorum interface {
		Leader() string
		Status() quorum.Status
		View() state.View
		Watch(ctx context.Context) <-chan struct{}
		Lease() state.Lease
	}
	Gossip interface {
		Members() []gossip.Member
		RTT(node string) time.Duration
	}
	Transport interface {
		RTT(node string) time.Duration
		Identity() *transport.Identity
	}
	Router interface{ HoldCounts() route.HoldCounts }
	Pods   interface {
		ListPods(ctx context.Context, local bool) ([]api.Pod, error)
	}
	Fence interface {
		FrozenSince(uid string) (time.Time, bool)
	}
	Store interface {
		Usage(ctx context.Context) (api.DiskUsage, error)
	}
	BGP interface {
		Sessions(ctx context.Context) []api.BGPSession
	}
	Paths traversal.Reporter
	// Unhealthy returns the mesh's unhealthy objects by reason, or nil if this node can't tell.
	Unhealthy func() map[string][]api.UnhealthyObject
	// CaughtUp is closed once the node has registered, and has everything that was committed before.
	CaughtUp <-chan struct{}
	// Alive returns nil if the agent's own components respond.
	Alive func(context.Context) error
}

// Counters count what happens. The components that report to them are built before the [Service] that reads those components.
type Counters struct {
	Moves     *Moves
	Failovers *Failovers
	Policies  Policies
	Sleep     *Sleep
}

// NewCounters returns counters at zero.
func NewCounters() Counters {
	return Counters{Moves: newMoves(), Failovers: newFailovers(), Policies: newPolicies(), Sleep: newSleep()}
}

// Service keeps and serves the metrics of one agent.
type Service struct {
	Counters

	log      *slog.Logger
	handler  http.Handler
	listener net.Listener // nil if metrics.listen is off

	mesh   *meshCollector
	pods   *podCollector
	store  *storeCollector
	health *health
}

// Open binds metrics.listen, if it is set. Call [Service.Run] next, and finally [Service.Close].
func Open(c configs.Config, version string, counters Counters, from Sources, log *slog.Logger) (*Service, error) {
	listener, err := listen(c.Metrics.Listen)
	if err != nil {
		return nil, err
	}
	registry := prometheus.NewRegistry()
	registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	alive := &health{node: c.Node, from: from}
	s := &Service{
		Counters: counters, log: log, listener: listener, health: alive,
		mesh: &meshCollector{node: c.Node, from: from, health: alive}, pods: newPodCollector(c, from, log), store: newStoreCollector(c, from, log),
		handler: promhttp.HandlerFor(registry, promhttp.HandlerOpts{
			MaxRequestsInFlight: maxScrapes, Timeout: requestTimeout,
			ErrorHandling: promhttp.ContinueOnError, ErrorLog: slog.NewLogLogger(log.Handler(), slog.LevelWarn),
			OfferedCompressions: []promhttp.Compression{promhttp.Identity, promhttp.Gzip},
		}),
	}
	labelled := prometheus.WrapRegistererWith(prometheus.Labels{"node": c.Node, "site": c.Site}, registry)
	labelled.MustRegister(buildInfo(version), s.Moves.total, s.Moves.sent, s.Moves.downtime, s.Moves.duration, s.Moves.steps,
		collector(s.Moves.collectRunning), s.Failovers.total, s.Failovers.stranded, s.Policies.unenforced,
		collector(s.mesh.collect), collector(s.pods.collect), collector(s.store.collect), collector(from.collectBGP), collector(from.collectPaths),
		collector(s.mesh.collectUnhealthy), s.Sleep.sleeps, s.Sleep.wakes, s.Sleep.wakeTime)
	return s, nil
}

// Run takes samples, and serves metrics.listen, until ctx ends.
func (s *Service) Run(ctx context.Context) error {
	var loops sync.WaitGroup
	defer loops.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	loops.Go(func() { s.mesh.watchLeader(ctx) })
	loops.Go(func() { s.pods.sampler.run(ctx) })
	loops.Go(func() { s.store.sampler.run(ctx) })
	if s.listener == nil {
		<-ctx.Done()
		return nil
	}
	s.log.Info("serving metrics", "url", fmt.Sprintf("http://%s%s", s.listener.Addr(), api.MetricsPath))
	return s.serve(ctx)
}

// Close releases the port, in case [Service.Run] was never called.
func (s *Service) Close() error {
	if s.listener != nil {
		_ = s.listener.Close() // Run may have closed it
	}
	return nil
}
