package main

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/cmd/internal/ui"
)

const (
	// describedEvents is how many events pod describe shows. Two moves fit.
	describedEvents = 30
	// maxMissingListed limits how many nodes with missing events are named in a table's notes.
	maxMissingListed = 5
)

// event is an event in JSON and YAML.
type event struct {
	ID        string    `json:"id"`
	Time      time.Time `json:"time"`
	Type      string    `json:"type"`
	Reason    string    `json:"reason"`
	Kind      string    `json:"kind"`
	Name      string    `json:"name"`
	Node      string    `json:"node"`
	OtherNode string    `json:"other_node,omitempty"`
	Move      string    `json:"move,omitempty"`
	Message   string    `json:"message"`
	Count     uint32    `json:"count"`
	FirstTime time.Time `json:"first_time"`
	Cursor    string    `json:"cursor,omitempty"` // only with --follow
}

func eventsOf(all []*droverv1.Event) []event {
	out := make([]event, len(all))
	for i, e := range all {
		out[i] = event{
			ID: e.GetId(), Time: e.GetTime().AsTime(), Type: e.GetType(), Reason: e.GetReason(), Kind: e.GetKind(), Name: e.GetName(), Node: e.GetNode(),
			OtherNode: e.GetOtherNode(), Move: e.GetMove(), Message: e.GetMessage(), Count: e.GetCount(), FirstTime: e.GetFirstTime().AsTime(),
		}
	}
	return out
}

// coverage says how complete a listing is.
type coverage struct {
	Since     time.Time     `json:"history_since,omitzero"`
	Missing   []missingNode `json:"missing"`
	Truncated bool          `json:"truncated"`
}

type missingNode struct {
	Node   string `json:"node"`
	Reason string `json:"reason"`
}

func coverageOf(c *droverv1.HistoryCoverage) coverage {
	out := coverage{Since: timeOf(c.GetSince()), Missing: []missingNode{}, Truncated: c.GetTruncated()}
	for _, m := range c.GetMissing() {
		out.Missing = append(out.Missing, missingNode{m.GetNode(), m.GetReason()})
	}
	return out
}

func timeOf(t *timestamppb.Timestamp) time.Time {
	if t == nil {
		return time.Time{}
	}
	return t.AsTime()
}

// historyFlags select events or moves.
type historyFlags struct {
	pod, node, since string
	limit            uint32
}

func (f *historyFlags) register(cmd *cobra.Command, things string, limit uint32) {
	cmd.Flags().StringVar(&f.pod, "pod", "", "only "+things+" of this `pod`, also if it was removed")
	cmd.Flags().StringVar(&f.node, "node", "", "only "+things+" that involve this `node`")
	cmd.Flags().StringVar(&f.since, "since", "", "only "+things+" after this `time`, such as 1h or 2026-03-01T12:00:00Z")
	cmd.Flags().Uint32Var(&f.limit, "limit", limit, "only the newest `n` "+things+"; 0 shows all")
}

func (f *historyFlags) filter(now time.Time) (*droverv1.HistoryFilter, error) {
	filter := &droverv1.HistoryFilter{Pod: f.pod, Node: f.node}
	since, err := parseSince(f.since, now)
	if !since.IsZero() {
		filter.Since = timestamppb.New(since)
	}
	return filter, err
}

func (c *cli) eventsCommand() *cobra.Command {
	var flags historyFlags
	var follow bool
	var cursor, about, eventType string
	cmd := &cobra.Command{
		Use:   "events [KIND/NAME...]",
		Short: "Show what has happened in the mesh",
		Long: `Shows moves and their steps, failovers, container restarts, failed probes, changes of objects, and nodes that come
and go, oldest first. Any node answers for the whole mesh. Repeats of an event are folded into one line.

The events of a workload include those of its pods, also of removed ones. -l selects pods by their labels.

Notes on standard error say how far back the history goes, and which nodes' events may be missing.

With --follow, -o json prints one object per line. The command continues across a restart of the agent. If it may have
missed events, it prints a warning, or an object with the field "gap".`,
		Example: "  drover events --since 12h\n  drover events --pod redis\n  drover events deployment/web -n shop --types Warning\n  drover events --node fra -f\n  drover events -f -o json",
		Args:    argCount(0, unlimited),
		RunE: c.query(func(ctx context.Context, client *api.Client, args []string) error {
			filter, err := flags.filter(c.now())
			if err != nil {
				return err
			}
			if about != "" {
				args = append(args, about)
			}
			if err := c.narrowEvents(ctx, client, filter, args, eventType); err != nil {
				return err
			}
			f := &eventFollower{cli: c, cursor: cursor}
			if cursor != "" {
				return f.follow(ctx, client, filter)
			}
			list, err := client.ListEvents(ctx, &droverv1.ListEventsRequest{Filter: filter, Limit: flags.limit})
			if err != nil {
				return err
			}
			if list.Events = selectEvents(filter, list.GetEvents()); !follow {
				return c.printEvents(list)
			}
			c.noteCoverage("events", coverageOf(list.GetCoverage()))
			if err := f.print(&droverv1.WatchEventsResponse{Events: list.GetEvents(), Cursor: list.GetCursor()}); err != nil {
				return err
			}
			return f.follow(ctx, client, filter)
		}),
	}
	flags.register(cmd, "events", 200)
	cmd.Flags().BoolVarP(&follow, "follow", "f", false, "keep printing new events")
	cmd.Flags().BoolVarP(&follow, "watch", "w", false, "the same as --follow")
	cmd.Flags().StringVar(&about, "for", "", "only events of this `KIND/NAME`")
	cmd.Flags().StringVar(&eventType, "types", "", "only events of this `type`: Normal or Warning")
	c.addNamespaceFilter(cmd)
	c.addSelectorFlag(cmd)
	cmd.Flags().StringVar(&cursor, "cursor", "", "follow from this `cursor`, which earlier JSON output has")
	return cmd
}

func (c *cli) printEvents(list *droverv1.ListEventsResponse) error {
	whole := struct {
		Events []event `json:"events"`
		coverage
		Cursor string `json:"cursor"`
	}{eventsOf(list.GetEvents()), coverageOf(list.GetCoverage()), list.GetCursor()}
	return c.print(whole, func(w io.Writer) error {
		defer c.noteCoverage("events", whole.coverage)
		if len(whole.Events) == 0 {
			fmt.Fprintln(c.err, "No events.")
			return nil
		}
		var rows [][]string
		for _, e := range whole.Events {
			rows = append(rows, c.eventRow(e))
		}
		return ui.Table(w, c.eventHeadings(), rows)
	})
}

func (c *cli) eventHeadings() []string {
	if c.wide() {
		return []string{"TIME", "TYPE", "REASON", "OBJECT", "NODE", "MOVE", "MESSAGE"}
	}
	return []string{"TIME", "TYPE", "REASON", "OBJECT", "NODE", "MESSAGE"}
}

func (c *cli) eventRow(e event) []string {
	row := []string{utcTime(e.Time), e.Type, e.Reason, e.Kind + "/" + e.Name, e.Node}
	if c.wide() {
		row = append(row, e.Move)
	}
	return append(row, e.text())
}

// text returns the message, and how often it has happened.
func (e event) text() string {
	if e.Count <= 1 {
		return e.Message
	}
	return fmt.Sprintf("%s (%d times in %s)", e.Message, e.Count, ui.Age(e.Time, e.FirstTime))
}

// utcTime formats a time for a table, or returns "" for the zero time.
func utcTime(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return t.UTC().Format(time.DateTime)
}

// noteCoverage tells on standard error how complete a listing of events or moves is.
func (c *cli) noteCoverage(things string, cov coverage) {
	if cov.Since.IsZero() {
		return
	}
	note := "The history is kept since " + utcTime(cov.Since) + ". Times are in UTC."
	if cov.Truncated {
		note += " Only the newest " + things + " are shown: use --limit, --pod or --node for older ones."
	}
	fmt.Fprintln(c.err, note)
	for _, m := range cov.Missing[:min(len(cov.Missing), maxMissingListed)] {
		c.warnf("%s of %s may be missing: %s", things, m.Node, m.Reason)
	}
	if more := len(cov.Missing) - maxMissingListed; more > 0 {
		c.warnf("%s of %s may be missing: -o json lists them", things, ui.Count(more, "more node"))
	}
}

// noHistory reports whether an error says that the agent is too old to keep a history.
func noHistory(err error) bool { return err != nil && api.AsError(err).Code == api.FailedPrecondition }

// podEvents returns the newest events of a pod, or nil if the agent keeps none.
func podEvents(ctx context.Context, client *api.Client, pod string) ([]event, error) {
	return newestEvents(ctx, client, &droverv1.HistoryFilter{Pod: pod})
}

func newestEvents(ctx context.Context, client *api.Client, filter *droverv1.HistoryFilter) ([]event, error) {
	list, err := client.ListEvents(ctx, &droverv1.ListEventsRequest{Filter: filter, Limit: describedEvents})
	if noHistory(err) {
		return nil, nil
	}
	return eventsOf(selectEvents(filter, list.GetEvents())), err
}

func describeEvents(w io.Writer, events []event) error {
	var note string
	switch {
	case events == nil:
		note = "unknown: the agent is too old to keep them"
	case len(events) == 0:
		note = "none"
	case len(events) == describedEvents:
		note = fmt.Sprintf("the newest %d; drover events %s/%s shows more", describedEvents, events[0].Kind, events[0].Name)
	}
	fmt.Fprintln(w, strings.TrimRight("\nEvents: "+ui.Printable(note, ' '), " "))
	if len(events) == 0 {
		return nil
	}
	var rows [][]string
	for _, e := range events {
		rows = append(rows, []string{utcTime(e.Time), e.Type, e.Reason, e.Node, e.text()})
	}
	return ui.IndentedTable(w, []string{"TIME (UTC)", "TYPE", "REASON", "NODE", "MESSAGE"}, rows)
}
