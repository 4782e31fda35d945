package migration

import (
	"context"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/cluster"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/peer"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/state"
)

// Check asks both ends whether a pod of this node can move to the target. Nothing is reserved or changed.
func (m *Manager) Check(ctx context.Context, p state.Pod, target string, o api.MoveOptions) (api.Preflight, error) {
	ahead, err := m.preflight(ctx, p, target, o)
	if err != nil {
		return api.Preflight{}, err
	}
	return preflightOf(ahead), nil
}

// DryRun is lookAhead, and says what the move would take if it can be.
func (m *Manager) DryRun(ctx context.Context, p state.Pod, target string, o api.MoveOptions) (api.Preflight, error) {
	ahead, err := m.preflight(ctx, p, target, o)
	if err != nil {
		return api.Preflight{}, err
	}
	out := preflightOf(ahead)
	if len(out.Refusals) > 0 {
		return out, nil
	}
	if out.Forecast, err = m.forecast(ctx, ahead); err != nil {
		out.Warnings = append(out.Warnings, "what the move would take is not known: "+err.Error())
	}
	return out, nil
}

func (m *Manager) preflight(ctx context.Context, p state.Pod, target string, o api.MoveOptions) (migrate.Preflight, error) {
	plan, err := m.plan(p, target, o)
	if err != nil {
		return migrate.Preflight{}, err
	}
	ahead, err := migrate.LookAhead(ctx, plan, m.Source, peer.Client{Node: target, Transport: m.Transport})
	if err != nil {
		return ahead, moveError(plan, err)
	}
	return ahead, nil
}

func preflightOf(ahead migrate.Preflight) api.Preflight {
	plan, f := ahead.Plan, ahead.Facts
	out := api.Preflight{
		Pod: plan.Pod.Name, From: plan.Source, To: plan.Target, Refusals: cluster.APIRefusals(ahead.Refusals()), Warnings: ahead.Warnings(),
		Processes: f.Processes, Descriptors: f.Descriptors, MemoryBytes: f.MemoryBytes, FilesBytes: f.UpperBytes, Files: f.UpperFiles,
		MissingBytes: ahead.MissingBytes(), MS: api.Milliseconds(ahead.Took),
	}
	for _, d := range ahead.Offer.Missing {
		out.MissingLayers = append(out.MissingLayers, string(d))
	}
	return out
}

// plan is the move of a pod of this node.
func (m *Manager) plan(p state.Pod, target string, o api.MoveOptions) (migrate.Plan, error) {
	mode, t, err := options(m.Driver, p, o)
	return migrate.Plan{ID: "m-" + node.NewID(), Pod: p, Source: m.Config.Node, Target: target, Mode: mode, Terms: t, Asked: time.Now()}, err
}
