package migration

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/transport"
)

func reportOf(r migrate.Report) api.Report {
	out := api.Report{
		ID: r.Plan.ID, Pod: r.Plan.Pod.Name, From: r.Plan.Source, To: r.Plan.Target, Mode: string(r.Plan.Mode), Handover: string(r.Handover),
		DowntimeMS: api.Milliseconds(r.Downtime), TotalMS: api.Milliseconds(r.Total), BytesSent: r.BytesSent, FrozenBytes: r.FrozenBytes,
		Rounds: r.Rounds, ThrottledMS: api.Milliseconds(r.Throttled), LowestCPUPct: percent(cmp.Or(r.LowestShare, 1)),
		ClosingConnections: r.Closing, MemoryBytes: r.MemoryBytes, SavedBytes: r.SavedBytes,
		FilesBytes: r.Files.Bytes, FilesFrozenBytes: r.Files.FrozenBytes, FilesFrozenMS: api.Milliseconds(r.Files.FrozenTime),
		Warnings: api.JoinWarnings(r.Warnings), Notes: api.JoinWarnings(r.Notes), Asleep: r.Plan.Pod.Sleep != nil,
	}
	for _, s := range r.Steps {
		out.Steps = append(out.Steps, api.Step{Name: s.Name, MS: api.Milliseconds(s.Took)})
	}
	return out
}

func eventOf(p migrate.Progress) api.Event {
	states := map[migrate.Status]api.StepState{
		migrate.Started: api.StepStarted, migrate.Going: api.StepProgress, migrate.Done: api.StepDone,
		migrate.Broken: api.StepFailed, migrate.Undone: api.StepUndone,
	}
	e := api.Event{
		Step: p.Step, Node: p.Node, State: states[p.Status], MS: api.Milliseconds(p.Elapsed), BytesDone: p.Bytes, Note: p.Note,
		CPUPct: percent(p.Share), Remaining: p.Left, Warnings: api.Warnings(p.Warnings),
	}
	if r := p.Round; r != nil {
		e.Round = &api.Round{
			Number: r.Number, Pages: int64(r.Went.Sent), Bytes: r.Went.Bytes, MS: api.Milliseconds(r.Went.Took), DirtyRate: r.Then.DirtyRate,
			LinkRate: r.Then.LinkRate, EstimateMS: api.Milliseconds(r.Then.Estimate), Next: string(r.Then.Do), Why: r.Then.Why,
		}
	}
	return e
}

// percent converts a fraction to a percentage with one decimal.
func percent(share float64) float64 { return math.Round(1000*share) / 10 }

// moveError converts the error of a failed move to an API error.
func moveError(p migrate.Plan, err error) error {
	what := fmt.Sprintf("moving %s to %s", p.Pod.Name, p.Target)
	var refused *migrate.RefusedError
	var failed *migrate.Error
	var apiErr *api.Error
	switch {
	case errors.As(err, &apiErr):
		return apiErr
	case errors.As(err, &failed):
		why := fmt.Sprintf("step %s failed on %s: %v", failed.Step, failed.Node, failed.Cause)
		if errors.Is(failed.Cause, migrate.ErrCancelled) {
			why = "it was cancelled at step " + failed.Step
		}
		e := api.Errorf(api.Aborted, what, "%s", why).WithCure(failed.Settled)
		if errors.As(failed.Cause, &refused) { // the obstacle appeared after preflight
			e.Why, e.Refusals = fmt.Sprintf("at step %s %s", failed.Step, refused.Summary()), cluster.APIRefusals(refused.Refusals)
		}
		return e
	case errors.As(err, &refused):
		e := api.Errorf(api.FailedPrecondition, what, "%s", refused.Summary())
		e.Refusals = cluster.APIRefusals(refused.Refusals)
		return cluster.Unchanged(e)
	case errors.Is(err, migrate.ErrCancelled), errors.Is(err, context.Canceled):
		return api.Errorf(api.Canceled, what, "it was cancelled before anything had changed")
	case errors.Is(err, transport.ErrUnreachable), errors.Is(err, transport.ErrLost):
		return cluster.Unchanged(api.Errorf(api.Unavailable, what, "%v", err).WithCure("see drover node ls"))
	}
	return cluster.Unchanged(api.Errorf(api.FailedPrecondition, what, "%v", err))
}
