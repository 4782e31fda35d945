package feature

import (
	"log/slog"
	"net/http"
	"time"

	"connectrpc.com/connect"

	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/node/events"
	"github.com/drover-mesh/drover/configs"
	"github.com/drover-mesh/drover/internal/task"
)

// Env is what every feature may use.
type Env struct {
	Config     configs.Config
	Version    string
	Started    time.Time
	Node       *node.Node
	Driver     driver.Driver
	Kubernetes bool     // the pods are the kubelet's
	Detach     []string // the command prefix that runs a program where it outlives the agent
	Tasks      *task.Group
	Events     *events.Log
	Log        *slog.Logger
}

// LogFor returns the logger for one part of the agent.
func (e Env) LogFor(part string) *slog.Logger { return e.Log.With("part", part) }

// Work is what the agent serves and runs for a feature.
type Work struct {
	API     []Route // for users and other nodes
	PeerAPI []Route // for other nodes only

	// AtStart needs no state. Its first steps take over from the previous agent, before any request is served.
	AtStart Stage
	// WithState begins when the node has caught up, or works from its saved state for lack of a quorum.
	WithState Stage
	// CaughtUp begins when the node is registered and has a current view. Its first steps come before WithState, if there is a quorum.
	CaughtUp Stage
}

// Merge returns the work of all features, in their order.
func Merge(all ...Work) (sum Work) {
	for _, w := range all {
		sum.API, sum.PeerAPI = append(sum.API, w.API...), append(sum.PeerAPI, w.PeerAPI...)
		sum.AtStart.add(w.AtStart)
		sum.WithState.add(w.WithState)
		sum.CaughtUp.add(w.CaughtUp)
	}
	return sum
}

// A Route returns the path and handler of an API service. The options hold the guard.
type Route func(...connect.HandlerOption) (string, http.Handler)

// Service turns a generated handler's constructor into one for routes.
func Service[S any](handler func(S, ...connect.HandlerOption) (string, http.Handler)) func(S) Route {
	return func(service S) Route {
		return func(options ...connect.HandlerOption) (string, http.Handler) { return handler(service, options...) }
	}
}
