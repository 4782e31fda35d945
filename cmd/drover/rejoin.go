package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/drover-mesh/drover/agent/api"
)

const (
	// rejoinWithin is how long a command waits for an agent that has gone away in the middle of a move.
	rejoinWithin = 2 * time.Minute
	rejoinEvery  = 500 * time.Millisecond
)

// follower is the Progress of a move that goes on although agents stop and start.
type follower struct {
	api.Progress
	id string // of the move that was told of last, "" if none
}

// Started implements [api.Progress].
func (j *follower) Started(m api.Move) {
	j.id = m.ID
	j.Progress.Started(m)
}

// follow has a move tell how it goes. If the agent that does so goes away it waits for it, and joins the move again.
func (c *cli) follow(ctx context.Context, client *api.Client, pod string, told api.Progress, move func(api.Progress) (api.Report, error)) (api.Report, error) {
	j := &follower{Progress: told}
	report, err := move(j)
	for j.id != "" && ctx.Err() == nil && away(err) {
		fmt.Fprintf(c.err, "drover: %v; waiting for it\n", err)
		id := j.id
		j.id = ""
		report, err = c.rejoin(ctx, client, pod, id, j, err)
	}
	return report, err
}

// away says that whoever should answer can't be asked now.
func away(err error) bool { return err != nil && api.AsError(err).Code == api.Unavailable }

// rejoin follows a move again as soon as somebody can tell of it. lost is why nobody does.
func (c *cli) rejoin(ctx context.Context, client *api.Client, pod, id string, j *follower, lost error) (api.Report, error) {
	again := time.NewTicker(rejoinEvery)
	defer again.Stop()
	for begun := time.Now(); time.Since(begun) < rejoinWithin; {
		select {
		case <-again.C:
		case <-ctx.Done():
			return api.Report{}, ctx.Err()
		}
		report, err := client.FollowMigration(ctx, pod, j)
		switch {
		case j.id != "": // and may be lost again
			return report, err
		case err != nil && api.AsError(err).Code == api.NotFound:
			return ended(ctx, client, id, lost)
		case !away(err):
			return report, err
		}
	}
	return api.Report{}, lost
}

// ended is what came of a move that was over before anybody could be asked.
func ended(ctx context.Context, client *api.Client, id string, lost error) (api.Report, error) {
	all, err := client.ListMigrations(ctx)
	if err != nil {
		return api.Report{}, lost
	}
	first, _, _ := strings.Cut(id, ".")
	var last api.Migration
	for _, m := range all {
		if m.ID == first || strings.HasPrefix(m.ID, first+".") { // it, or what has begun it again
			last = m
		}
	}
	if m, err := client.GetMigration(ctx, last.ID); err == nil && m.Report != nil {
		return *m.Report, nil
	}
	what, cure := "moving "+last.Pod+" to "+last.To, "check where the pod is with drover pod get "+last.Pod+" shows where it runs"
	switch last.Phase {
	case "":
		return api.Report{}, lost
	case api.MigrationAborted:
		return api.Report{}, api.Errorf(api.Aborted, what, "%s", last.Reason).WithCure(cure)
	}
	return api.Report{}, api.Errorf(api.Unavailable, what, "the move is %s, but its agent restarted and no longer has the details", last.Phase).WithCure(cure)
}
