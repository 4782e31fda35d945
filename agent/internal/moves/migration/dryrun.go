package migration

import (
	"context"
	"fmt"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/custody/ownership"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/mesh/peer"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/state"
)

// Check asks both ends whether a pod of this node can move to the target. Nothing is reserved or changed.
func (m *Manager) Check(ctx context.Context, p state.Pod, target string, o api.MoveOptions) (api.Preflight, error) {
	plan, err := m.Plan(p, target, o)
	if err != nil {
		return api.Preflight{}, err
	}
	return m.CheckPlan(ctx, plan)
}

// CheckPlan is Check for a plan that the caller has made.
func (m *Manager) CheckPlan(ctx context.Context, plan migrate.Plan) (api.Preflight, error) {
	result, err := m.preflight(ctx, plan)
	if err != nil {
		return api.Preflight{}, err
	}
	return preflightOf(result), nil
}

// DryRun is like Check. If the move is possible, it also forecasts its duration and downtime.
func (m *Manager) DryRun(ctx context.Context, p state.Pod, target string, o api.MoveOptions) (api.Preflight, error) {
	plan, err := m.Plan(p, target, o)
	if err != nil {
		return api.Preflight{}, err
	}
	return m.DryRunPlan(ctx, plan)
}

// DryRunPlan is DryRun for a plan that the caller has made.
func (m *Manager) DryRunPlan(ctx context.Context, plan migrate.Plan) (api.Preflight, error) {
	plan.DryRun = true
	result, err := m.preflight(ctx, plan)
	if err != nil {
		return api.Preflight{}, err
	}
	out := preflightOf(result)
	if len(out.Refusals) > 0 {
		return out, nil
	}
	if out.Forecast, err = m.forecast(ctx, result); err != nil {
		out.Warnings = append(out.Warnings, "could not forecast the move: "+err.Error())
	}
	return out, nil
}

func (m *Manager) preflight(ctx context.Context, plan migrate.Plan) (migrate.Preflight, error) {
	plan = m.withSleep(plan)
	source := m.sourceOf(plan)
	if plan.Kubernetes == nil { // the kubelet's pods have no checkpoints
		source = betweenCheckpoints{source, m.Owner}
	}
	result, err := migrate.LookAhead(ctx, plan, source, peer.Client{Node: plan.Target, Transport: m.Transport})
	if err != nil {
		return result, moveError(plan, err)
	}
	return result, nil
}

// betweenCheckpoints scans a pod while no checkpoint or standby update runs. Those freeze and trace the pod, which would look like
// an obstacle. A move needs no such care, because it holds the pod's lock.
type betweenCheckpoints struct {
	migrate.Source
	owner *ownership.Owner
}

func (s betweenCheckpoints) Facts(ctx context.Context, p state.Pod) (migrate.Facts, error) {
	if s.owner.LockFor(ownership.Checkpointing, p.UID) { // if another operation holds the lock, no checkpoint runs either
		defer s.owner.Unlock(p.UID)
	}
	return s.Source.Facts(ctx, p)
}

// preflightOf converts a preflight result to its API form.
func preflightOf(result migrate.Preflight) api.Preflight {
	plan, f := result.Plan, result.Facts
	out := api.Preflight{
		Pod: plan.Pod.Name, From: plan.Source, To: plan.Target, Refusals: cluster.APIRefusals(result.Refusals()), Warnings: result.Warnings(), Notes: result.Notes(),
		Processes: f.Processes, Threads: f.Threads, Sockets: f.Sockets,
		Descriptors: f.Descriptors, MemoryBytes: f.MemoryBytes, FilesBytes: f.UpperBytes, Files: f.UpperFiles,
		MissingBytes: result.MissingBytes(), MS: api.Milliseconds(result.Took),
	}
	for _, d := range result.Offer.Missing {
		out.MissingLayers = append(out.MissingLayers, string(d))
	}
	return out
}

// Plan returns the plan for moving a pod of this node. It fails if the options are invalid or the pod is stopped.
func (m *Manager) Plan(p state.Pod, target string, o api.MoveOptions) (migrate.Plan, error) {
	mode, terms, err := options(m.Driver, p, o)
	if err != nil {
		return migrate.Plan{}, err
	}
	if p.Stopped {
		return migrate.Plan{}, api.Errorf(api.FailedPrecondition, fmt.Sprintf("moving %s to %s", p.Name, target), "it is stopped").
			WithCure("start it first: drover pod start " + p.Name)
	}
	return migrate.Plan{ID: "m-" + node.NewID(), Pod: p, Source: m.Config.Node, Target: target, Mode: mode, Terms: terms, Group: o.Group, Asked: time.Now()}, nil
}
