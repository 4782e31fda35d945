package cluster

import (
	"context"

	corev1 "k8s.io/api/core/v1"

	"github.com/drover-mesh/drover/internal/kube"
)

// BothEnds makes a [kube.Part] of a check that the source and the target make alike. It changes nothing.
func BothEnds(check func(context.Context, kube.Move) (kube.Findings, error)) kube.Part {
	return bothEnds(check)
}

type bothEnds func(context.Context, kube.Move) (kube.Findings, error)

func (b bothEnds) Plan(ctx context.Context, m *kube.Move) (kube.Findings, error) { return b(ctx, *m) }
func (b bothEnds) Check(ctx context.Context, m kube.Move) (kube.Findings, error) { return b(ctx, m) }
func (bothEnds) Begin(context.Context, kube.Move) error                          { return nil }
func (bothEnds) Abort(context.Context, kube.Move) error                          { return nil }
func (bothEnds) Retire(context.Context, kube.Move) error                         { return nil }
func (bothEnds) Create(context.Context, kube.Move, *corev1.Pod) error            { return nil }
func (bothEnds) Discard(context.Context, kube.Move) error                        { return nil }
func (bothEnds) Activate(context.Context, kube.Move) error                       { return nil }
