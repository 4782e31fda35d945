// Package agent runs a node of the mesh. It only opens the host, builds the features under internal, and runs their loops.
package agent

import (
	"context"
	"fmt"
	"log/slog"
	"slices"

	"github.com/drover-mesh/drover/agent/internal/server"
	"github.com/drover-mesh/drover/agent/internal/telemetry/tracing"
	"github.com/drover-mesh/drover/configs"
	"github.com/drover-mesh/drover/internal/kube"
	"github.com/drover-mesh/drover/internal/logs"
	"github.com/drover-mesh/drover/internal/support"
	"github.com/drover-mesh/drover/internal/task"
)

// Run runs an agent until ctx ends or an error occurs that no retry can fix. Pods and their network outlive it. Moves
// that can still be aborted are aborted; the next agent continues the others.
func Run(ctx context.Context, config configs.Config, version string, log *slog.Logger) error {
	return (&agent{config: config, version: version, log: log}).run(ctx)
}

// RunOnKubernetes is [Run] for a node of a Kubernetes cluster. It moves the kubelet's pods, and runs none of its own. If the mesh
// refuses the cluster, the error is an api.Error with the code FailedPrecondition.
func RunOnKubernetes(ctx context.Context, config configs.Config, version string, log *slog.Logger, node kube.Node) error {
	return (&agent{config: config, version: version, log: log, kubernetes: &node}).run(ctx)
}

type agent struct {
	config     configs.Config
	version    string
	kubernetes *kube.Node // nil on a plain host
	log        *slog.Logger
	recentLog  *support.Log
	tracer     *tracing.Tracer
	closers    []func() error // in the order of opening

	resources
	features server.Features
	server   server.Feature
}

// run returns when everything that it has started has ended.
func (a *agent) run(ctx context.Context) error {
	defer a.close()
	a.openLog()
	life, end := context.WithCancel(ctx)
	defer end()
	tasks := task.NewGroup(life)
	err := a.openHost(ctx)
	if err == nil {
		err = a.build(ctx, tasks)
	}
	if err != nil {
		return fmt.Errorf("starting the agent of %s: %w", a.config.Node, err)
	}
	defer func() {
		end()
		a.features.Moves.Wait()
		a.features.Pipeline.Arrivals.Close()
		tasks.Wait()
	}()
	return a.serve(life)
}

// openLog adds the copy for support bundles to the log, and the trace of a move to each of its lines.
func (a *agent) openLog() {
	a.recentLog = support.NewLog()
	a.log = logs.Tee(a.log, a.recentLog)
	a.tracer = tracing.Open(tracing.Node{Name: a.config.Node, Site: a.config.Site, Version: a.version}, a.log.With("part", "tracing"))
	a.log = a.tracer.Logger(a.log)
	a.onClose(a.tracer.Close)
}

func (a *agent) onClose(f func() error) { a.closers = append(a.closers, f) }

func (a *agent) close() {
	for _, closer := range slices.Backward(a.closers) {
		if err := closer(); err != nil {
			a.log.Warn("stopping", "err", err)
		}
	}
}
