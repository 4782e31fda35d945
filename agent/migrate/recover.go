package migrate

import (
	"context"
	"fmt"

	"github.com/drover-mesh/drover/agent/migrate/decide"
	"github.com/drover-mesh/drover/state"
)

// recovery is the handler that finishes an earlier agent's outgoing move.
type recovery struct {
	source Source
	plan   Plan
}

func (s recovery) do(ctx context.Context, step decide.Step) error {
	switch step {
	case decide.Thaw:
		return s.source.Thaw(ctx, s.plan)
	case decide.Revive:
		return s.source.Revive(ctx, s.plan)
	case decide.Retire:
		return s.source.Retire(ctx, s.plan)
	}
	return fmt.Errorf("a recovered move can't run step %s", step)
}

func (recovery) decided(decide.Action)                    {}
func (recovery) handled(decide.Input)                     {}
func (recovery) recorded(context.Context, decide.Step)    {}
func (recovery) proposing(context.Context, state.Command) {}
func (recovery) fired(t decide.Timer) decide.Input        { return decide.Fired{Timer: t} }

// Recover resumes the incoming moves that an earlier agent of this node left unfinished. It returns once all are
// registered, so that Held is accurate, and finishes them in the background. The error names the journals that can't be
// read; their moves stay as they are.
func (a *Arrivals) Recover() error {
	journals, err := openJournals(a.Journals, AsTarget)
	for _, j := range journals {
		x := a.newArrival(j.Plan, decide.RecoverTarget(j.Plan.move(), append(j.steps(), a.Notes.steps(j.Plan, AsTarget)...)))
		x.driver.journal, x.earlier = j, true
		a.mu.Lock()
		a.open[j.Plan.ID] = x
		a.mu.Unlock()
		a.jobs.Go(x.run)
	}
	return err
}
