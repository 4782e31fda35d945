package agent

import (
	"context"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/state"
)

// lookAhead asks both ends whether a pod of this node can move to the target. Nothing is reserved or changed.
func (m *moves) lookAhead(ctx context.Context, p state.Pod, target string, o api.MoveOptions) (api.Preflight, error) {
	ahead, err := m.askBoth(ctx, p, target, o)
	if err != nil {
		return api.Preflight{}, err
	}
	return preflightOf(ahead), nil
}

// lookFurther is lookAhead, and says what the move would take if it can be.
func (m *moves) lookFurther(ctx context.Context, p state.Pod, target string, o api.MoveOptions) (api.Preflight, error) {
	ahead, err := m.askBoth(ctx, p, target, o)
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

func (m *moves) askBoth(ctx context.Context, p state.Pod, target string, o api.MoveOptions) (migrate.Preflight, error) {
	plan, err := m.plan(p, target, o)
	if err != nil {
		return migrate.Preflight{}, err
	}
	ahead, err := migrate.LookAhead(ctx, plan, source{m.pods.host}, peer{node: target, transport: m.transport})
	if err != nil {
		return ahead, moveError(plan, err)
	}
	return ahead, nil
}

func preflightOf(ahead migrate.Preflight) api.Preflight {
	plan, f := ahead.Plan, ahead.Facts
	out := api.Preflight{
		Pod: plan.Pod.Name, From: plan.Source, To: plan.Target, Refusals: refusalsOf(ahead.Refusals()), Warnings: ahead.Warnings(),
		Processes: f.Processes, Descriptors: f.Descriptors, MemoryBytes: f.MemoryBytes, FilesBytes: f.UpperBytes, Files: f.UpperFiles,
		MissingBytes: ahead.MissingBytes(), MS: api.Milliseconds(ahead.Took),
	}
	for _, d := range ahead.Offer.Missing {
		out.MissingLayers = append(out.MissingLayers, string(d))
	}
	return out
}

// plan is the move of a pod of this node.
func (m *moves) plan(p state.Pod, target string, o api.MoveOptions) (migrate.Plan, error) {
	mode, t, err := terms(p, o)
	return migrate.Plan{ID: "m-" + newID(), Pod: p, Source: m.config.Node, Target: target, Mode: mode, Terms: t, Asked: time.Now()}, err
}

func refusalsOf(refusals []migrate.Refusal) []api.Refusal {
	var all []api.Refusal
	for _, r := range refusals {
		all = append(all, api.Refusal(r))
	}
	return all
}
