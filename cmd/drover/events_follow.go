package main

import (
	"context"
	"fmt"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/cmd/internal/ui"
)

const (
	// rewatchDelay is the pause before a follower asks an unreachable agent again.
	rewatchDelay = 500 * time.Millisecond
	// maxSeen is how many of the latest events a follower remembers at least, so that it prints none twice.
	maxSeen = 5000
)

// eventFollower prints events as they come.
type eventFollower struct {
	*cli
	cursor       string
	seen, before map[string]uint32 // the count of each printed event; before is the previous generation of seen
	table        ui.GrowingTable   // has no widths until the headings are printed
}

// follow prints the events after the cursor until ctx ends. It waits for an agent that is restarting.
func (f *eventFollower) follow(ctx context.Context, client *api.Client, filter *droverv1.HistoryFilter) error {
	for warned := false; ; warned = true {
		err := client.WatchEvents(ctx, &droverv1.WatchEventsRequest{Filter: filter, Cursor: f.cursor}, func(resp *droverv1.WatchEventsResponse) error {
			if warned {
				fmt.Fprintln(f.err, "Connected again.")
			}
			warned, resp.Events = false, selectEvents(filter, resp.GetEvents())
			return f.print(resp)
		})
		if !unavailable(err) || ctx.Err() != nil {
			return err
		}
		if !warned {
			f.warnf("%s; waiting to continue", api.AsError(err).Why)
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(rewatchDelay):
		}
	}
}

func (f *eventFollower) print(resp *droverv1.WatchEventsResponse) error {
	f.cursor = resp.GetCursor()
	if gap := resp.GetGap(); gap != "" && !f.structured() {
		f.warnf("events may be missing here: %s", gap)
	} else if gap != "" {
		if err := ui.EncodeNext(f.out, f.output, map[string]string{"gap": gap}); err != nil {
			return err
		}
	}
	events := f.unseen(eventsOf(resp.GetEvents()))
	if !f.structured() {
		return f.printRows(events)
	}
	for i, e := range events {
		if i == len(events)-1 { // the cursor is past all of them
			e.Cursor = f.cursor
		}
		if err := ui.EncodeNext(f.out, f.output, e); err != nil {
			return err
		}
	}
	return nil
}

// unseen returns the events that were not printed yet, or have been repeated since.
func (f *eventFollower) unseen(all []event) (events []event) {
	for _, e := range all {
		if e.Count <= max(f.seen[e.ID], f.before[e.ID]) {
			continue
		}
		if f.seen == nil || len(f.seen) >= maxSeen {
			f.seen, f.before = map[string]uint32{}, f.seen
		}
		f.seen[e.ID], events = e.Count, append(events, e)
	}
	return events
}

func (f *eventFollower) printRows(events []event) error {
	var rows [][]string
	if f.table.Widths == nil {
		rows = append(rows, f.eventHeadings())
		f.table.Widths = []int{len(time.DateTime), len("Warning"), len("MoveSucceeded"), 12}
	}
	for _, e := range events {
		rows = append(rows, f.eventRow(e))
	}
	return f.table.Write(f.out, rows)
}
