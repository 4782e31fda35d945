package control

import (
	"context"
	"slices"
	"strings"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/cluster"
	"github.com/drover-mesh/drover/agent/internal/migration"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/state/quorum"
)

// Migrations serves the API for moves.
type Migrations struct {
	Node      *node.Node
	Moves     *migration.Manager
	Quorum    *quorum.Quorum
	Reader    *cluster.Reader
	Readiness func() cluster.Readiness
}

// Migrate implements [api.Migrations].
func (h *Migrations) Migrate(ctx context.Context, name, to string, o api.MoveOptions, progress api.Progress) (api.Report, error) {
	p, err := h.Reader.Pod(ctx, name)
	if err != nil {
		return api.Report{}, err
	}
	target, err := cluster.ChooseTarget(h.Quorum.View(), p, to, h.Readiness())
	if err != nil {
		return api.Report{}, cluster.Unchanged(err)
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

// FollowMigration implements [api.Migrations].
func (h *Migrations) FollowMigration(ctx context.Context, name string, progress api.Progress) (api.Report, error) {
	x, ok := h.Moves.Find(name)
	if !ok {
		return api.Report{}, api.Errorf(api.NotFound, "following "+name, "no move of that id or pod is under way at %s", h.Node.Name)
	}
	return h.Moves.Follow(context.WithoutCancel(ctx), x, progress)
}

// Preflight implements [api.Migrations].
func (h *Migrations) Preflight(ctx context.Context, name, to string, o api.MoveOptions) (api.Preflight, error) {
	p, err := h.Reader.Pod(ctx, name)
	if err != nil {
		return api.Preflight{}, err
	}
	v := h.Quorum.View()
	chosen, err := cluster.ChooseTarget(v, p, to, h.Readiness())
	if err == nil {
		return h.Moves.DryRun(ctx, p, chosen, o)
	}
	// A node that was named is asked all the same, since the scheduler doesn't know the half of it.
	if _, named := v.Node(to); !named || to == p.Node {
		return api.Preflight{}, err
	}
	ahead, aheadErr := h.Moves.Check(ctx, p, to, o)
	if aheadErr != nil {
		return api.Preflight{}, err
	}
	return withUnfit(ahead, api.AsError(err)), nil
}

// withUnfit adds why the scheduler wouldn't choose the node, unless the node itself has said why not.
func withUnfit(ahead api.Preflight, unfit *api.Error) api.Preflight {
	if slices.ContainsFunc(ahead.Refusals, func(r api.Refusal) bool { return r.Node == ahead.To }) {
		return ahead
	}
	why := unfit.Why
	for _, v := range unfit.Violations {
		if v.Field == ahead.To {
			why = v.Why
		}
	}
	ahead.Refusals = append(ahead.Refusals, api.Refusal{Node: ahead.To, Reason: why, Cure: unfit.Cure})
	return ahead
}

// CancelMigration implements [api.Migrations].
func (h *Migrations) CancelMigration(ctx context.Context, name string) (api.Migration, error) {
	what := "cancelling " + name
	x, ok := h.Moves.Find(name)
	if !ok {
		return api.Migration{}, api.Errorf(api.NotFound, what, "no move of that id or pod is under way at %s", h.Node.Name)
	}
	m, err := h.Moves.Cancel(ctx, what, x)
	if err != nil {
		return api.Migration{}, err
	}
	return h.migration(m), nil
}

// ListMigrations implements [api.Migrations].
func (h *Migrations) ListMigrations(ctx context.Context) ([]api.Migration, error) {
	v, err := h.Reader.View(ctx, "listing migrations")
	if err != nil {
		return nil, err
	}
	var out []api.Migration
	for _, m := range v.Migrations() {
		out = append(out, h.migration(m))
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
		return api.Migration{}, api.Errorf(api.NotFound, what, "the mesh has none of that id")
	}
	return h.migration(m), nil
}

func (h *Migrations) migration(m state.Migration) api.Migration {
	out := api.Migration{
		ID: m.ID, Pod: m.Pod, From: m.Source, To: m.Target, Epoch: m.Epoch, Phase: api.MigrationPhase(strings.ToLower(string(m.Phase))), Reason: m.Reason,
		Report: h.Moves.Report(m.ID),
	}
	out.Step = h.Moves.Step(m.ID)
	return out
}
