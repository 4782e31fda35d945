package migration

import (
	"context"
	"fmt"
	"io"

	"github.com/drover-mesh/drover/agent/internal/custody/ownership"
	"github.com/drover-mesh/drover/agent/internal/failover/standby"
	"github.com/drover-mesh/drover/agent/internal/pipeline/source"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/state"
)

// KubernetesMoves adds what the moves of a kubelet's pods need.
type KubernetesMoves interface {
	// Source wraps the source of a move.
	Source(p migrate.Plan, s migrate.Source) migrate.Source
	// Busy reports whether a move of the pod has not been cleaned up yet.
	Busy(uid string) bool
}

func (m *Manager) sourceOf(p migrate.Plan) migrate.Source {
	if p.Pod.Sleep != nil {
		return source.Asleep{Source: m.Source, Store: m.Sleeper.Store}
	}
	if p.Kubernetes == nil || m.Kubernetes == nil {
		return m.Source
	}
	return m.Kubernetes.Source(p, m.Source)
}

// standbySource is the source of a pod that may have a standby on its target. Then only the memory that has changed since
// that standby is sent.
type standbySource struct {
	migrate.Source
	standbys *standby.Manager
	target   string
}

// Facts implements [migrate.Source].
func (s standbySource) Facts(ctx context.Context, p state.Pod) (migrate.Facts, error) {
	f, err := s.Source.Facts(ctx, p)
	if err == nil && p.Standby != nil && p.Standby.Node == s.target {
		var omits migrate.Omissions
		if f.Standby, omits = s.standbys.Latest(ctx, p.UID); f.Standby != "" { // track memory the same way as the standby did
			f.HugePages, f.SegmentPages = f.HugePages && omits.HugePages, f.SegmentPages && omits.SegmentPages
		}
	}
	return f, err
}

// Memory implements [migrate.Source].
func (s standbySource) Memory(ctx context.Context, p migrate.Plan, pages io.Writer) (migrate.Memory, error) {
	if p.Standby == "" {
		return s.Source.Memory(ctx, p, pages)
	}
	sender, err := s.standbys.TakeMemory(p.Pod.UID, p.Standby)
	if err != nil {
		return nil, err
	}
	sender.Sender.Continue(pages)
	return sender, nil
}

// lockingSource is the source for moves that an earlier agent has left. It locks the pod while it thaws or retires it; the
// moves of this agent hold that lock already.
type lockingSource struct {
	migrate.Source
	Owner *ownership.Owner
}

// Thaw implements [migrate.Source].
func (l lockingSource) Thaw(ctx context.Context, p migrate.Plan) error {
	return l.locked(ctx, p, l.Source.Thaw)
}

// Revive implements [migrate.Source].
func (l lockingSource) Revive(ctx context.Context, p migrate.Plan) error {
	return l.locked(ctx, p, l.Source.Revive)
}

// Retire implements [migrate.Source].
func (l lockingSource) Retire(ctx context.Context, p migrate.Plan) error {
	return l.locked(ctx, p, l.Source.Retire)
}

func (l lockingSource) locked(ctx context.Context, p migrate.Plan, do func(context.Context, migrate.Plan) error) error {
	if !l.Owner.TryLock(p.Pod.UID) {
		return fmt.Errorf("pod %s is being started, moved or removed", p.Pod.Name)
	}
	defer l.Owner.Unlock(p.Pod.UID)
	return do(ctx, p)
}
