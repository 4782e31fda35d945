package main

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/cmd/internal/ui"
	"github.com/drover-mesh/drover/internal/resource"
	"github.com/drover-mesh/drover/internal/task"
)

// watchInterval is how often get --watch asks. Only a pod's node knows its state, and tells no one else of most changes.
const watchInterval = time.Second

// watched is an item as it was last printed.
type watched struct {
	item
	row []string
}

// follow prints the items, and then each one again when it changes or is deleted. It waits for an agent that is restarting.
func (g getter) follow(ctx context.Context) error {
	var table ui.GrowingTable
	known := map[string]watched{}
	for first, warned := true, false; ; first = false {
		lists, err := g.list(ctx)
		switch {
		case !first && unavailable(err) && ctx.Err() == nil:
			if !warned {
				g.warnf("%s; waiting to continue", api.AsError(err).Why)
			}
			warned = true
		case err != nil && (first || !isNotFound(err)):
			return err
		default:
			headings, rows := g.rows(lists[0])
			changed := changes(known, headings, lists[0].items, rows)
			if warned = false; !first || g.noHeaders {
				headings = nil
			}
			if err := g.printChanged(&table, headings, changed); err != nil {
				return err
			}
		}
		if !task.Sleep(ctx, watchInterval) {
			return ctx.Err()
		}
	}
}

// changes updates known, and returns the items that are new, different or gone.
func changes(known map[string]watched, headings []string, items []item, rows [][]string) (changed []watched) {
	gone := maps.Clone(known)
	for i, it := range items {
		name, now := objectName(it.ref), watched{it, rows[i]}
		if before, ok := known[name]; !ok || !slices.Equal(timeless(headings, before.row), timeless(headings, now.row)) || !slices.Equal(before.manifest, it.manifest) {
			changed = append(changed, now)
		}
		known[name] = now
		delete(gone, name)
	}
	for _, name := range slices.Sorted(maps.Keys(gone)) {
		last := gone[name]
		if status := slices.Index(headings, "STATUS"); status >= 0 {
			last.row[status] = "Deleted"
		} else {
			last.row = append(last.row, "Deleted")
		}
		last.pod.Status = "Deleted"
		changed = append(changed, last)
		delete(known, name)
	}
	return changed
}

// timeless returns a row without what changes by itself.
func timeless(headings, row []string) []string {
	row = slices.Clone(row)
	for i, heading := range headings {
		switch heading {
		case "AGE", "RTT", "LAST SCHEDULE", "FAILED OVER FROM":
			row[i] = ""
		case "RESTARTS":
			row[i], _, _ = strings.Cut(row[i], " ")
		}
	}
	return row
}

func (g getter) printChanged(table *ui.GrowingTable, headings []string, changed []watched) (err error) {
	var rows [][]string
	if headings != nil && !g.structured() {
		rows = append(rows, headings)
	}
	for _, w := range changed {
		switch kind := w.ref.GetKind(); {
		case !g.structured():
			rows = append(rows, w.row)
		case g.output == namesFormat:
			_, err = fmt.Fprintln(g.out, objectName(w.ref))
		case kind == resource.Pod && ui.Whole(g.output):
			err = ui.EncodeNext(g.out, g.output, w.pod)
		case kind == resource.Node && ui.Whole(g.output):
			err = ui.EncodeNext(g.out, g.output, w.node)
		default:
			err = ui.EncodeNext(g.out, g.output, g.encodable(w.item))
		}
		if err != nil {
			return err
		}
	}
	return table.Write(g.out, rows)
}
