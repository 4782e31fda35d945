package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/drover-mesh/drover/agent/api"
)

const (
	// rejoinWithin is how long a command waits for an agent that disappeared during a move.
	rejoinWithin = 2 * time.Minute
	rejoinEvery  = 500 * time.Millisecond
)

// follower is a Progress that remembers the move's ID, so that the command can reconnect after an agent restart.
type follower struct {
	api.Progress
	id string // the last move that started, or ""
}

// Started implements [api.Progress].
func (j *follower) Started(m api.Move) {
	j.id = m.ID
	j.Progress.Started(m)
}

// follow runs move and reports its progress. If the agent becomes unavailable, follow waits for it and reconnects.
func (c *cli) follow(ctx context.Context, client *api.Client, pod string, progress api.Progress, move func(api.Progress) (api.Report, error)) (api.Report, error) {
	j := &follower{Progress: progress}
	report, err := move(j)
	for j.id != "" && ctx.Err() == nil && unavailable(err) {
		fmt.Fprintf(c.err, "drover: %v; waiting for it\n", err)
		id := j.id
		j.id = ""
		report, err = c.rejoin(ctx, client, pod, id, j, err)
	}
	return report, err
}

// unavailable reports whether err means that an agent is unreachable.
func unavailable(err error) bool { return err != nil && api.AsError(err).Code == api.Unavailable }

// rejoin reconnects to a move as soon as an agent answers. If none does, it returns lost, the error that ended the connection.
func (c *cli) rejoin(ctx context.Context, client *api.Client, pod, id string, j *follower, lost error) (api.Report, error) {
	retry := time.NewTicker(rejoinEvery)
	defer retry.Stop()
	for start := time.Now(); time.Since(start) < rejoinWithin; {
		select {
		case <-retry.C:
		case <-ctx.Done():
			return api.Report{}, ctx.Err()
		}
		report, err := client.FollowMigration(ctx, pod, j)
		switch {
		case j.id != "": // reconnected; follow handles another disconnect
			return report, err
		case err != nil && api.AsError(err).Code == api.NotFound:
			return finishedMove(ctx, client, id, lost)
		case !unavailable(err):
			return report, err
		}
	}
	return api.Report{}, lost
}

// finishedMove returns the outcome of a move that ended before the command could reconnect.
func finishedMove(ctx context.Context, client *api.Client, id string, lost error) (api.Report, error) {
	all, err := client.ListMigrations(ctx)
	if err != nil {
		return api.Report{}, lost
	}
	first, _, _ := strings.Cut(id, ".")
	var last api.Migration
	for _, m := range all {
		if m.ID == first || strings.HasPrefix(m.ID, first+".") { // the move itself, or a retry of it
			last = m
		}
	}
	if m, err := client.GetMigration(ctx, last.ID); err == nil && m.Report != nil {
		return *m.Report, nil
	}
	what, fix := "moving "+last.Pod+" to "+last.To, "drover pod get "+last.Pod+" shows where it runs"
	switch last.Phase {
	case "":
		return api.Report{}, lost
	case api.MigrationAborted:
		return api.Report{}, api.Errorf(api.Aborted, what, "%s", last.Reason).WithCure(fix)
	}
	return api.Report{}, api.Errorf(api.Unavailable, what, "the move is %s, but its agent restarted and no longer has the details", last.Phase).WithCure(fix)
}
