// Package agent runs a node of the mesh. It only opens the node's resources, wires the packages under internal together,
// and owns their goroutines.
package agent

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"

	"github.com/drover-mesh/drover/agent/internal/driver/kubelet"
	"github.com/drover-mesh/drover/agent/internal/network/routing"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/node/events"
	"github.com/drover-mesh/drover/agent/internal/pipeline/source"
	"github.com/drover-mesh/drover/agent/internal/preserve"
	"github.com/drover-mesh/drover/agent/internal/server/reset"
	"github.com/drover-mesh/drover/agent/internal/server/startup"
	"github.com/drover-mesh/drover/agent/internal/storage"
	"github.com/drover-mesh/drover/agent/internal/telemetry/history"
	"github.com/drover-mesh/drover/agent/internal/telemetry/metrics"
	"github.com/drover-mesh/drover/agent/internal/telemetry/observe"
	"github.com/drover-mesh/drover/agent/internal/telemetry/tracing"
	"github.com/drover-mesh/drover/agent/internal/transfer/backlog"
	"github.com/drover-mesh/drover/agent/pod"
	"github.com/drover-mesh/drover/configs"
	"github.com/drover-mesh/drover/internal/kube"
	"github.com/drover-mesh/drover/internal/logs"
	"github.com/drover-mesh/drover/internal/support"
	"github.com/drover-mesh/drover/state/quorum"
	"github.com/drover-mesh/drover/transport"
)

// Run runs an agent until ctx ends or an error occurs that no retry can fix. Pods and their network outlive it. Moves
// that can still be aborted are aborted; the next agent continues the others.
func Run(ctx context.Context, config configs.Config, version string, log *slog.Logger) error {
	return (&agent{config: config, version: version, log: log}).run(ctx)
}

func (a *agent) run(ctx context.Context) error {
	a.recentLog = support.NewLog()
	a.log = logs.Tee(a.log, a.recentLog)
	defer a.close()
	a.openTracer()
	if err := a.open(ctx); err != nil {
		return fmt.Errorf("starting the agent of %s: %w", a.config.Node, err)
	}
	return a.serve(ctx)
}

// agent holds the resources that a node opens at its start.
type agent struct {
	config     configs.Config
	version    string
	log        *slog.Logger
	kubernetes *kube.Node      // nil on a plain host
	kubelet    *kubelet.Driver // nil on a plain host
	closers    []func() error  // in the order of opening

	node    *node.Node
	stores  storage.Stores
	runtime *pod.Runtime
	router  *routing.Router
	kernel  source.KernelReaders
	backlog backlog.Reader

	observers observe.Observers
	tracer    *tracing.Tracer
	events    *events.Log
	history   *history.Service
	recentLog *support.Log
	metrics   *metrics.Service

	links  *startup.Links
	quorum *quorum.Quorum
}

func (a *agent) onClose(f func() error) { a.closers = append(a.closers, f) }

func (a *agent) close() {
	for _, closer := range slices.Backward(a.closers) {
		if err := closer(); err != nil {
			a.log.Warn("stopping", "err", err)
		}
	}
}

// logFor returns the logger for one part of the agent.
func (a *agent) logFor(part string) *slog.Logger { return a.log.With("part", part) }

// open opens the host's resources, then the connections to the mesh.
func (a *agent) open(ctx context.Context) error {
	c := a.config
	identity, err := transport.LoadIdentity(c.Identity)
	if err != nil {
		return err
	}
	if identity.Node != c.Node {
		return fmt.Errorf("the identity in %s is that of node %s", c.Identity, identity.Node)
	}
	a.onClose(a.backlog.Close)
	lacks := sync.OnceValue(func() preserve.Set { return routing.KernelLacks(a.log, &a.backlog) })
	a.node = &node.Node{Name: c.Node, StateDir: c.StateDir, RunDir: c.RunDir, KernelLacks: lacks}
	if err := startup.MakeDirs(a.node, c, a.log); err != nil {
		return err
	}
	a.events = events.Open(a.node.StatePath(node.HistoryFile), c.Node, a.logFor("history"))
	a.onClose(a.events.Close)
	if err := a.openHost(ctx); err != nil {
		return err
	}
	if a.links, err = startup.Connect(ctx, a.node, c, identity, a.version, a.log); err != nil {
		return err
	}
	a.onClose(a.links.Close)
	if err := a.openMetrics(); err != nil {
		return err
	}
	if a.quorum, err = a.links.OpenQuorum(ctx, a.node, c, a.events, a.logFor("quorum")); err != nil {
		return err
	}
	a.onClose(a.quorum.Close)
	a.history = &history.Service{
		Node: c.Node, Version: a.version, Events: a.events, Quorum: a.quorum, Members: a.links.Gossip.Members, Peers: a.links.Peers, Log: a.logFor("history"),
	}
	a.observers = append(a.observers, a.history)
	return nil
}

func (a *agent) openHost(ctx context.Context) (err error) {
	c := a.config
	a.kernel = source.OpenKernelReaders(a.log)
	a.onClose(a.kernel.Close)
	if a.stores, err = storage.Open(a.node, storage.Limits{Disk: int64(c.DiskLimit), Cache: int64(c.KeepLimit)}, a.log); err != nil {
		return err
	}
	if a.kubernetes != nil { // it runs no pod there, but provides the cgroup for processes that outlive the agent
		a.runtime, err = reset.OpenBareRuntime(c, a.log)
	} else {
		a.runtime, err = pod.Open(reset.RuntimeConfig(c, a.log))
	}
	if err != nil {
		return err
	}
	if a.router, err = routing.Open(ctx, c, a.runtime.Apart(), a.log); err != nil {
		return err
	}
	a.onClose(a.router.Close)
	return nil
}
