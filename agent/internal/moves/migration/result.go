package migration

import (
	"context"
	"errors"
	"log/slog"
	"strings"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/telemetry/observe"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/state"
)

// result tells observers how a move has ended.
func (m *Manager) result(move *Move) observe.Result {
	if move.err == nil {
		return observe.Result{Outcome: observe.Succeeded, Report: new(reportOf(move.report))}
	}
	if move.recovered {
		if record, ok := m.State.View().Migration(move.plan.ID); ok && record.Phase == state.Done {
			return observe.Result{Outcome: observe.Succeeded}
		}
	}
	outcome := observe.Failed
	_, refused := errors.AsType[*migrate.RefusedError](move.err)
	switch {
	case m.Tasks.Context().Err() != nil:
		outcome = observe.Interrupted
	case refused:
		outcome = observe.Refused
	case errors.Is(move.err, migrate.ErrCancelled), errors.Is(move.err, context.Canceled), m.groupCancelled(move.plan.Group):
		outcome = observe.Cancelled
	}
	return observe.Result{Outcome: outcome, Err: api.AsError(moveError(move.plan, move.err))}
}

// groupCancelled reports whether a user has cancelled a group, or one of its members.
func (m *Manager) groupCancelled(id string) bool {
	if id == "" {
		return false
	}
	g, _ := m.State.View().Group(id)
	return strings.HasSuffix(g.Reason, migrate.ErrCancelled.Error())
}

// logResult logs the last line of a move.
func (m *Manager) logResult(move *Move, result observe.Result) {
	log := m.Config.Log.With("move", move.plan.ID, "pod", move.plan.Pod.Name, "to", move.plan.Target, "outcome", result.Outcome)
	if r := result.Report; r != nil {
		log = log.With("downtime_ms", r.DowntimeMS, "total_ms", r.TotalMS, "bytes", r.BytesSent)
	}
	if result.Err != nil {
		log = log.With("err", result.Err)
	}
	level := slog.LevelInfo
	if result.Outcome == observe.Failed {
		level = slog.LevelWarn
	}
	log.Log(context.Background(), level, "a move has ended")
}
