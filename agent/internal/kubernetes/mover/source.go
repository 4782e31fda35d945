package mover

import (
	"context"
	"slices"

	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/state"
)

// source is a Kubernetes node as the source of one move.
type source struct {
	migrate.Source
	mover *Mover
	plan  migrate.Plan
}

// Source adds the Kubernetes steps to the source of a move.
func (mv *Mover) Source(p migrate.Plan, s migrate.Source) migrate.Source { return source{s, mv, p} }

// Facts implements [migrate.Source].
func (s source) Facts(ctx context.Context, p state.Pod) (migrate.Facts, error) {
	f, err := s.Source.Facts(ctx, p)
	f.Warnings = slices.Concat(f.Warnings, s.plan.Kubernetes.Warnings)
	return f, err
}

// Disrupt is [kube.Source.Disrupt] for this move.
func (s source) Disrupt(ctx context.Context, dryRun bool) (refusal string, err error) {
	return s.mover.Cluster.Disrupt(ctx, *s.plan.Kubernetes, dryRun)
}

// Retire implements [migrate.Source]. The frozen copy is killed only after its Pod object has left its workload, which would
// otherwise count a failure or start a replacement.
func (s source) Retire(ctx context.Context, p migrate.Plan) error {
	mv := s.mover
	r, err := mv.records().get(p.ID)
	if err == nil && !r.Retired {
		r.Retired = true
		err = mv.records().put(r)
	}
	if err != nil {
		return err
	}
	if err := mv.reserveAddresses(); err != nil { // the CNI is about to release the pod's
		return err
	}
	if err := mv.Router.RemovePod(ctx, p.Pod.UID); err != nil {
		return err
	}
	if err := mv.Cluster.Retire(ctx, *p.Kubernetes); err != nil {
		return err
	}
	return s.Source.Retire(ctx, p)
}
