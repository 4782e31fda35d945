package enroll

import (
	"context"
	"log/slog"
	"math"
	"sync/atomic"

	"github.com/drover-mesh/drover/agent/internal/cluster"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/transport"
)

// Revocations tells the transport which certificates are void. The transport is there before the state, so they are kept
// in a file: else a node that was removed could tell one that has just started what the state is.
type Revocations struct {
	saved *cluster.Persisted[state.Enrolment]
	log   *slog.Logger
	state atomic.Pointer[cluster.State]
}

func LoadRevocations(path string, log *slog.Logger) *Revocations {
	const forgot = "forgot which nodes were removed, until the mesh says so again"
	return &Revocations{saved: cluster.LoadPersisted[state.Enrolment](path, math.MaxInt, forgot, log), log: log}
}

// Reason is what [transport.Config] asks.
func (r *Revocations) Reason(node string, generation uint64) string {
	if l := r.state.Load(); l != nil {
		if reason := (*l).View().Revoked(node, generation); reason != "" {
			return reason
		}
	}
	for _, e := range r.saved.List() {
		if e.Node == node {
			return e.Revoked(generation)
		}
	}
	return ""
}

// Follow has the certificates void that the committed state says are.
func (r *Revocations) Follow(l cluster.State) { r.state.Store(&l) }

// Enforce cuts off nodes whose certificates become void, until ctx ends.
func (r *Revocations) Enforce(ctx context.Context, l cluster.State, t *transport.Transport) {
	for changed := l.Watch(ctx); ; {
		select {
		case <-ctx.Done():
			return
		case <-changed:
			t.CloseRevoked()
		}
	}
}

// Persist notes the enrolments of the committed state as they change, until ctx ends. What this node sees of the state before
// it is current may be older than the file.
func (r *Revocations) Persist(ctx context.Context, l cluster.State, current <-chan struct{}) {
	select {
	case <-ctx.Done():
		return
	case <-current:
	}
	failed := false
	for changed := l.Watch(ctx); ; {
		select {
		case <-ctx.Done():
			return
		case <-changed:
			err := r.saved.Save(l.View().Enrolments())
			if err != nil && !failed {
				r.log.Warn("noting which nodes were removed", "err", err)
			}
			failed = err != nil
		}
	}
}
