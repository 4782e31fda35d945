package migration

import (
	"context"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/migrate/decide"
	"github.com/drover-mesh/drover/state"
)

// recordTimeout limits how long the end of a move waits for its warnings to be committed.
const recordTimeout = 5 * time.Second

// recordWarnings copies a move's warnings to its record in the mesh, where they outlive this node. It returns when ended is closed
// and the last warning is committed.
func (m *Manager) recordWarnings(move *Move, ended <-chan struct{}) {
	var all []string
	seen, recorded, reserved := 0, 0, false
	for last := false; ; {
		events, changed := move.since(seen)
		seen += len(events)
		for _, e := range events {
			all = append(all, api.Warnings(e.Warnings).List()...)
			reserved = reserved || e.Step == string(decide.Reserve) && e.Status == migrate.Done
		}
		if reserved && len(all) > recorded {
			m.propose(state.RecordWarnings{Migration: move.plan.ID, Warnings: string(api.JoinWarnings(all))})
			recorded = len(all)
		}
		if last {
			return
		}
		select {
		case <-changed:
		case <-ended:
			last = true
		}
	}
}

// propose commits warnings if it can. The move goes on in any case: its events and its report have them too.
func (m *Manager) propose(c state.RecordWarnings) {
	if m.State.View().FeatureLevel() < state.LevelWarnings {
		return
	}
	ctx, cancel := context.WithTimeout(m.Tasks.Context(), recordTimeout)
	defer cancel()
	if r, err := m.State.Propose(ctx, c); err != nil || !r.OK {
		m.Config.Log.Warn("could not record the warnings of a move", "move", c.Migration, "err", err, "refusal", r.Reason)
	}
}
