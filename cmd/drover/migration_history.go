package main

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
)

// move is the mesh's record of a move, joined with what the history has once the move has ended.
type move struct {
	api.Migration
	TraceID  string        `json:"trace_id,omitempty"` // only in migration get
	Mode     string        `json:"mode,omitempty"`
	Outcome  string        `json:"outcome,omitempty"`
	Started  time.Time     `json:"started,omitzero"`
	Ended    time.Time     `json:"ended,omitzero"`
	Refusals []api.Refusal `json:"refusals,omitempty"`
	Rounds   []api.Round   `json:"rounds,omitempty"`
	Steps    []timedStep   `json:"steps,omitempty"`
}

type timedStep struct {
	Name    string  `json:"name"`
	Node    string  `json:"node"`
	State   string  `json:"state"`
	StartMS float64 `json:"start_ms"`
	MS      float64 `json:"ms"`
}

func moveOf(f *droverv1.FinishedMove) move {
	m := move{Mode: f.GetMode(), Outcome: f.GetOutcome(), Started: timeOf(f.GetStarted()), Ended: timeOf(f.GetEnded())}
	m.Migration, m.Rounds, m.Refusals = api.SplitFinishedMove(f)
	for _, s := range f.GetSteps() {
		m.Steps = append(m.Steps, timedStep{s.GetName(), s.GetNode(), s.GetState(), s.GetStartMs(), s.GetMs()})
	}
	return m
}

// withRecord returns the move as the mesh's record has it, with the details that only the history has.
func (m move) withRecord(record api.Migration) move {
	if record.Phase.Open() { // an agent was stopped during it, and the next has yet to end it
		return move{Migration: record}
	}
	record.Report, record.Warnings = cmp.Or(record.Report, m.Report), cmp.Or(record.Warnings, m.Warnings)
	record.Reason = cmp.Or(record.Reason, m.Reason)
	m.Migration = record
	return m
}

// findMoves returns the newest finished moves in the order in which they ended, and then the open ones.
func findMoves(ctx context.Context, client *api.Client, filter *droverv1.HistoryFilter, limit uint32) ([]move, coverage, error) {
	records, err := client.ListMigrations(ctx)
	if err != nil {
		return nil, coverage{}, err
	}
	history, err := client.ListMoves(ctx, &droverv1.ListMovesRequest{Filter: filter, Limit: limit})
	if err != nil && !noHistory(err) {
		return nil, coverage{}, err
	}
	recorded, open := []move{}, []move{}
	var finished []move
	for _, f := range history.GetMoves() {
		finished = append(finished, moveOf(f))
	}
	for _, r := range records {
		i := slices.IndexFunc(finished, func(m move) bool { return m.ID == r.ID })
		switch pod, node := filter.GetPod(), filter.GetNode(); {
		case pod != "" && pod != r.Pod, node != "" && node != r.From && node != r.To:
		case r.Phase.Open():
			finished = slices.DeleteFunc(finished, func(m move) bool { return m.ID == r.ID })
			open = append(open, move{Migration: r})
		case i >= 0:
			finished[i] = finished[i].withRecord(r)
		case filter.GetSince() == nil: // it is older than the history, and has no time
			recorded = append(recorded, move{Migration: r})
		}
	}
	cov, all := coverageOf(history.GetCoverage()), append(recorded, finished...)
	if limit > 0 && len(all) > int(limit) {
		all, cov.Truncated = all[len(all)-int(limit):], true
	}
	return append(all, open...), cov, nil
}

// findMove returns one move. The mesh keeps the records of only the last hundred, and none of a refused one.
func findMove(ctx context.Context, client *api.Client, id string) (move, error) {
	record, recordErr := client.GetMigration(ctx, id)
	history, err := client.ListMoves(ctx, &droverv1.ListMovesRequest{Filter: &droverv1.HistoryFilter{Move: id}, Limit: 1})
	switch {
	case err != nil && !noHistory(err):
		return move{}, cmp.Or(recordErr, err)
	case len(history.GetMoves()) == 0 || id == "":
		return move{Migration: record}, recordErr
	case recordErr != nil:
		return moveOf(history.GetMoves()[0]), nil
	}
	return moveOf(history.GetMoves()[0]).withRecord(record), nil
}
