package agent

import (
	"context"

	"golang.org/x/sync/errgroup"

	"github.com/drover-mesh/drover/agent/internal/sys/watchdog"
	"github.com/drover-mesh/drover/agent/internal/telemetry/metrics"
	"github.com/drover-mesh/drover/agent/internal/telemetry/tracing"
)

// openTracer comes first, because it replaces the logger.
func (a *agent) openTracer() {
	a.tracer = tracing.Open(tracing.Node{Name: a.config.Node, Site: a.config.Site, Version: a.version}, a.logFor("tracing"))
	a.log, a.observers = a.tracer.Logger(a.log), append(a.observers, a.tracer)
	a.onClose(a.tracer.Close)
}

func (a *agent) openMetrics() (err error) {
	if a.metrics, err = metrics.Open(a.config, a.version, a.logFor("metrics")); err == nil {
		a.observers = append(a.observers, a.metrics.Moves)
		a.onClose(a.metrics.Close)
	}
	return err
}

func (a *agent) serveMetrics(ctx context.Context, g *errgroup.Group, p *parts) {
	a.metrics.Attach(metrics.Sources{
		Quorum: a.quorum, Gossip: a.links.Gossip, Transport: a.links.Transport, Router: a.router, Pods: p.backend.Pods, Fence: p.fence,
		Store: a.stores.Quota, BGP: p.network.BGP, CaughtUp: p.reader.CaughtUp(), Alive: watchdog.StatusCheck(a.config.Socket),
	})
	g.Go(func() error { return a.metrics.Run(ctx) })
}
