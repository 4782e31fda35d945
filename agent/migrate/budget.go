package migrate

import (
	"context"
	"errors"
)

// disrupter is the [Source] of a kubelet's pod. A move that restarts such a pod counts against its PodDisruptionBudgets.
type disrupter interface {
	Disrupt(ctx context.Context, dryRun bool) (refusal string, err error)
}

// checkBudgets adds a refusal if a budget forbids the restart that preflight has decided on.
func (p *Preflight) checkBudgets(ctx context.Context, s Source) error {
	budgets, ok := s.(disrupter)
	if !ok || !p.Plan.Terms.Restart {
		return nil
	}
	why, err := budgets.Disrupt(ctx, true)
	if why != "" {
		p.Facts.Refusals = append(p.Facts.Refusals, Refusal{Node: p.Plan.Source, Reason: why, Cure: "try again when more of its pods are ready: see kubectl get pdb"})
	}
	return during("reading the PodDisruptionBudgets", err)
}

// spendBudgets counts the restart, once. Kubernetes forgets it after two minutes, so this follows pre-copy.
func (d *Departure) spendBudgets(ctx context.Context) error {
	budgets, ok := d.source.(disrupter)
	if !ok || !d.plan.Terms.Restart || d.replaced {
		return nil
	}
	why, err := budgets.Disrupt(ctx, false)
	if why != "" {
		return errors.New(why)
	}
	return during("updating the PodDisruptionBudgets", err)
}
