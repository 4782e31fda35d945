package moves

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/moves/group"
	"github.com/drover-mesh/drover/agent/internal/moves/migration"
	"github.com/drover-mesh/drover/agent/internal/moves/restart"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/node/events"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/state/quorum"
)

// drillMover moves a kubelet's pod for a drill.
type drillMover interface {
	Migrate(ctx context.Context, p state.Pod, to string, o api.MoveOptions, progress api.Progress) (api.Report, error)
	Preflight(ctx context.Context, p state.Pod, to string, o api.MoveOptions) (api.Preflight, error)
}

// Migrations serves the API for moves.
type Migrations struct {
	Node      *node.Node
	Events    *events.Log
	Moves     *migration.Manager
	Quorum    *quorum.Quorum
	Reader    *cluster.Reader
	Readiness func() cluster.Readiness
	Measurer  *cluster.Measurer
	Restarts  *restart.Mover
	Groups    *group.Service // nil for callers that form their own groups
	// Kubernetes is set on a Kubernetes node that allows drills.
	Kubernetes drillMover
}

// Migrate implements [api.Migrations].
func (h *Migrations) Migrate(ctx context.Context, name, to string, o api.MoveOptions, progress api.Progress) (api.Report, error) {
	p, err := h.Reader.HostPod(ctx, name, "moving "+name, "use kubectl drover migrate")
	if p.Kubernetes != nil && h.Kubernetes != nil {
		return h.Kubernetes.Migrate(ctx, p, to, o, progress)
	}
	if err != nil {
		return api.Report{}, err
	}
	v := cluster.AwaitSetAside(ctx, h.Quorum, p, to, h.Readiness())
	if o.Mode != api.ModeRestart && h.coordinates(p, o) {
		return h.Groups.MigrateShared(ctx, p.Name, to, o, progress)
	}
	target, err := h.Measurer.MoveTarget(ctx, v, p, to, o, h.Readiness())
	if err != nil {
		if e := api.AsError(err); e.Code != api.NotFound {
			h.Events.Emit(events.Event{Type: events.Warning, Reason: "MoveRefused", Pod: p.Name, Series: to, Message: "not moved to " + to + ": " + whyUnfit(e)})
		}
		return api.Report{}, cluster.Unchanged(err)
	}
	if o.Mode == api.ModeRestart && o.Group == "" {
		return h.Restarts.Move(ctx, p, target, progress)
	}
	x, err := h.Moves.Start(p, target, o)
	if err != nil {
		return api.Report{}, err
	}
	if o.Outlast {
		ctx = context.WithoutCancel(ctx)
	}
	return h.Moves.Follow(ctx, x, progress)
}

// SharesVolumes reports whether a pod can only move in a group, which the node that takes the request coordinates.
func (h *Migrations) SharesVolumes(name string) bool {
	v := h.Quorum.View()
	p, _ := v.Pod(name)
	return len(v.Sharers(p)) > 0
}

// coordinates also covers a pod of another node whose last sharer has ended since the request was kept here.
func (h *Migrations) coordinates(p state.Pod, o api.MoveOptions) bool {
	return h.Groups != nil && o.Group == "" && (h.SharesVolumes(p.Name) || p.Node != h.Node.Name && len(p.Needs.Volumes) > 0)
}

// whyUnfit says in one line why the scheduler found no target.
func whyUnfit(e *api.Error) string {
	why := e.Why
	for _, v := range e.Violations {
		why += "; " + v.Field + ": " + v.Why
	}
	return strings.TrimPrefix(why, "; ")
}

// FollowMigration implements [api.Migrations].
func (h *Migrations) FollowMigration(ctx context.Context, name string, progress api.Progress) (api.Report, error) {
	x, ok := h.Moves.Find(name)
	if !ok {
		return api.Report{}, api.Errorf(api.NotFound, "following "+name, "no move with that id or pod name is in progress on %s", h.Node.Name)
	}
	return h.Moves.Follow(context.WithoutCancel(ctx), x, progress)
}

// Preflight implements [api.Migrations].
func (h *Migrations) Preflight(ctx context.Context, name, to string, o api.MoveOptions) (api.Preflight, error) {
	p, err := h.Reader.HostPod(ctx, name, "moving "+name, "use kubectl drover migrate --dry-run")
	if p.Kubernetes != nil && h.Kubernetes != nil {
		return h.Kubernetes.Preflight(ctx, p, to, o)
	}
	if err != nil {
		return api.Preflight{}, err
	}
	v := cluster.AwaitSetAside(ctx, h.Quorum, p, to, h.Readiness())
	if h.coordinates(p, o) {
		return h.Groups.PreflightShared(ctx, p.Name, to, o)
	}
	chosen, err := h.Measurer.MoveTarget(ctx, v, p, to, o, h.Readiness())
	if err == nil {
		return h.Moves.DryRun(ctx, p, chosen, o)
	}
	// Run the preflight checks on a named node anyway: they find obstacles that the scheduler does not know of.
	if _, named := v.Node(to); !named || to == p.Node {
		return api.Preflight{}, err
	}
	result, checkErr := h.Moves.Check(ctx, p, to, o)
	if checkErr != nil {
		return api.Preflight{}, err
	}
	return withSchedulerRefusal(result, api.AsError(err)), nil
}

// withSchedulerRefusal adds the scheduler's reason for rejecting the target, unless the target has itself refused the pod.
func withSchedulerRefusal(result api.Preflight, unfit *api.Error) api.Preflight {
	if slices.ContainsFunc(result.Refusals, func(r api.Refusal) bool { return r.Node == result.To }) {
		return result
	}
	why := unfit.Why
	for _, v := range unfit.Violations {
		if v.Field == result.To {
			why = v.Why
		}
	}
	result.Refusals = append(result.Refusals, api.Refusal{Node: result.To, Reason: why, Cure: unfit.Cure})
	return result
}

// CancelMigration implements [api.Migrations].
func (h *Migrations) CancelMigration(ctx context.Context, name string) (api.Migration, error) {
	what := "cancelling " + name
	x, ok := h.Moves.Find(name)
	if !ok {
		return api.Migration{}, api.Errorf(api.NotFound, what, "no move with that id or pod name is in progress on %s", h.Node.Name)
	}
	m, err := h.Moves.Cancel(ctx, what, x, h.unsettled)
	if err != nil {
		return api.Migration{}, err
	}
	return h.DescribeMove(m), nil
}

func (h *Migrations) unsettled(id string) string {
	return cluster.Unsettled(h.Quorum.View(), id, h.Readiness())
}

// ListMigrations implements [api.Migrations].
func (h *Migrations) ListMigrations(ctx context.Context) ([]api.Migration, error) {
	v, err := h.Reader.View(ctx, "listing migrations")
	if err != nil {
		return nil, err
	}
	var out []api.Migration
	for _, m := range v.Migrations() {
		out = append(out, h.DescribeMove(m))
	}
	return out, nil
}

// GetMigration implements [api.Migrations].
func (h *Migrations) GetMigration(ctx context.Context, id string) (api.Migration, error) {
	what := "looking for migration " + id
	v, err := h.Reader.View(ctx, what)
	if err != nil {
		return api.Migration{}, err
	}
	m, ok := v.Migration(id)
	if !ok {
		return api.Migration{}, api.Errorf(api.NotFound, what, "the mesh has no migration with that id")
	}
	return h.DescribeMove(m), nil
}

// DescribeMove converts the record of a move to its API form.
func (h *Migrations) DescribeMove(m state.Migration) api.Migration {
	out := api.Migration{
		ID: m.ID, Pod: m.Pod, From: m.Source, To: m.Target, Epoch: m.Epoch, Phase: api.MigrationPhase(strings.ToLower(string(m.Phase))),
		Reason: m.Reason, Step: h.Moves.Step(m.ID), Warnings: api.Warnings(m.Warnings), Group: m.Group,
	}
	if m.Armed {
		out.Handover = string(migrate.HandoverEarly)
	}
	if m.Phase.Open() {
		out.Reason = cmp.Or(h.unsettled(m.ID), out.Reason)
	}
	if m.Phase == state.Done && m.Source == h.Node.Name {
		out.Report = h.Events.Report(m.ID)
	}
	if out.Report != nil { // the record has none while the mesh is at an older feature level
		out.Warnings = out.Report.Warnings
	}
	return out
}
