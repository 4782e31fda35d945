package enroll

import (
	"context"
	"log/slog"
	"sync/atomic"

	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/internal/bounded"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/transport"
)

// Revocations tells the transport which certificates are revoked. The transport starts before the state is available, so the
// list is kept in a file. Otherwise a removed node could feed false state to a node that has just started.
type Revocations struct {
	saved   *cluster.Persisted[state.Enrolment]
	log     *slog.Logger
	view    func() state.View
	current atomic.Pointer[ledMesh] // set once the view has caught up
}

// LoadRevocations reads the list that an earlier agent has saved at path. view returns the committed state.
func LoadRevocations(path string, view func() state.View, log *slog.Logger) *Revocations {
	const warning = "ignoring the saved list of removed nodes until the mesh sends it again"
	return &Revocations{saved: cluster.LoadPersisted[state.Enrolment](path, bounded.MaxRecord, warning, log), view: view, log: log}
}

// Reason returns why a certificate is revoked, or "" if it is valid; see [transport.Config].
func (r *Revocations) Reason(node string, generation uint64) string {
	if reason := r.view().Revoked(node, generation); reason != "" {
		return reason
	}
	for _, e := range r.saved.List() {
		if e.Node == node {
			return e.Revoked(generation)
		}
	}
	return ""
}

// ledMesh is the committed state and its leader.
type ledMesh interface {
	View() state.View
	Leader() string
}

// MemberKey returns a member's key; see [transport.Config]. It knows none unless the view is current: an old one may have
// nodes that were removed since.
func (r *Revocations) MemberKey(node string) state.Digest {
	if mesh := r.current.Load(); mesh != nil && (*mesh).Leader() != "" {
		return (*mesh).View().NodeKey(node)
	}
	return ""
}

// caughtUp makes MemberKey consult the committed state.
func (r *Revocations) caughtUp(mesh ledMesh) { r.current.Store(&mesh) }

// Enforce disconnects nodes when their certificates are revoked, until ctx ends.
func (r *Revocations) Enforce(ctx context.Context, mesh cluster.State, t *transport.Transport) {
	task.Loop{Wake: task.On(mesh.Watch(ctx))}.Run(ctx, func(context.Context) error { t.CloseRevoked(); return nil })
}

// Persist saves the enrolments whenever the committed state changes, until ctx ends. It starts when current is closed, because
// until then the view may be older than the file.
func (r *Revocations) Persist(ctx context.Context, mesh cluster.State, current <-chan struct{}) {
	select {
	case <-ctx.Done():
		return
	case <-current:
	}
	loop := task.Loop{Wake: task.On(mesh.Watch(ctx)), Failed: task.LogOnce(r.log.Warn, "could not save the list of removed nodes")}
	loop.Run(ctx, func(context.Context) error { return r.saved.Save(mesh.View().Enrolments()) })
}
