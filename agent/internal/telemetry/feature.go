package telemetry

import (
	"github.com/drover-mesh/drover/agent/internal/feature"
	"github.com/drover-mesh/drover/agent/internal/mesh"
	"github.com/drover-mesh/drover/agent/internal/telemetry/history"
	"github.com/drover-mesh/drover/agent/internal/telemetry/metrics"
	"github.com/drover-mesh/drover/agent/internal/telemetry/observe"
	"github.com/drover-mesh/drover/agent/internal/telemetry/tracing"
)

// Feature holds what later features use.
type Feature struct {
	feature.Work
	History   *history.Service
	Tracer    *tracing.Tracer
	Counters  metrics.Counters
	Observers observe.Observers // of moves
}

// New builds the history and the counters. The agent opens the tracer first of all, because it replaces the logger.
func New(env feature.Env, m mesh.Feature, tracer *tracing.Tracer) (f Feature) {
	f.Tracer, f.Counters = tracer, metrics.NewCounters()
	f.History = &history.Service{
		Node: env.Node.Name, Version: env.Version, Events: env.Events, Quorum: m.Quorum, Members: m.Gossip.Members, Peers: m.Peers, Log: env.LogFor("history"),
	}
	f.Observers = observe.Observers{tracer, f.Counters.Moves, f.History}

	f.PeerAPI = []feature.Route{f.History.Handler}
	f.AtStart.Run(f.History.Run)
	return f
}
