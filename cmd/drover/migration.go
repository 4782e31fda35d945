package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/cmd/internal/ui"
	"github.com/drover-mesh/drover/internal/traceid"
	"github.com/drover-mesh/drover/internal/units"
)

func (c *cli) migrationCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "migration", Short: "Show and cancel moves"}
	cmd.AddCommand(
		c.migrationList(),
		&cobra.Command{
			Use:   "get ID",
			Short: "Show a move",
			Long: `Shows a move's phase. For a finished move it also shows the outcome, the downtime, the bytes sent, when each step
began, and the pre-copy rounds. Any node answers, also after the move's nodes have restarted or left.`,
			Example: "  drover migration get m-ouxdypglk4gc\n  drover migration get m-ouxdypglk4gc -o yaml",
			Args:    argCount(1, 1),
			RunE: c.query(func(ctx context.Context, client *api.Client, args []string) error {
				m, err := findMove(ctx, client, args[0])
				if err != nil {
					return err
				}
				m.TraceID = traceid.Hex(m.ID)
				return c.print(m, func(w io.Writer) error { return c.describeMigration(w, m) })
			}),
		},
		&cobra.Command{
			Use:   "cancel ID|POD",
			Short: "Cancel a move and wait for the rollback",
			Long: `Cancels a move and waits until the pod is running on its old node again. A move that is past its point of no
return cannot be cancelled: it finishes, and the exit code is 6. The same code means that the target may have
taken the pod over, and does not answer.`,
			Example: "  drover migration cancel redis",
			Args:    argCount(1, 1),
			RunE: c.query(func(ctx context.Context, client *api.Client, args []string) error {
				m, err := client.CancelMigration(ctx, args[0])
				if err != nil {
					return err
				}
				return c.print(m, func(w io.Writer) error {
					_, err := fmt.Fprintf(w, "the move of %s to %s is %s\n", m.Pod, m.To, m.Phase)
					return err
				})
			}),
		},
	)
	return cmd
}

func (c *cli) migrationList() *cobra.Command {
	var flags historyFlags
	cmd := &cobra.Command{
		Use:     "ls",
		Short:   "List running and finished moves",
		Long:    "Lists finished moves in the order in which they ended, also failed, refused and cancelled ones. Running moves follow.",
		Example: "  drover migration ls\n  drover migration ls --pod redis --since 24h -o wide",
		Args:    noArgs,
		RunE: c.query(func(ctx context.Context, client *api.Client, _ []string) error {
			filter, err := flags.filter(c.now())
			if err != nil {
				return err
			}
			moves, cov, err := findMoves(ctx, client, filter, flags.limit)
			if err != nil {
				return err
			}
			whole := struct {
				Migrations []move `json:"migrations"`
				coverage
			}{moves, cov}
			return c.print(whole, func(w io.Writer) error {
				defer c.noteCoverage("moves", cov)
				return c.migrationTable(w, moves)
			})
		}),
	}
	flags.register(cmd, "moves", 100)
	return cmd
}

func (c *cli) migrationTable(w io.Writer, moves []move) error {
	headings := []string{"ID", "POD", "FROM", "TO", "PHASE", "STEP", "OUTCOME", "DOWNTIME", "STARTED"}
	grouped := slices.ContainsFunc(moves, func(m move) bool { return m.Group != "" })
	if grouped {
		headings = append(headings, "GROUP")
	}
	if c.wide() {
		headings = append(headings, "EPOCH", "REASON")
	}
	var rows [][]string
	for _, m := range moves {
		row := []string{m.ID, m.Pod, m.From, m.To, string(m.Phase), m.Step, m.Outcome, downtimeText(m.Report), utcTime(m.Started)}
		if grouped {
			row = append(row, m.Group)
		}
		if c.wide() {
			row = append(row, fmt.Sprint(m.Epoch), m.Reason)
		}
		rows = append(rows, row)
	}
	return ui.Table(w, headings, rows)
}

func downtimeText(r *api.Report) string {
	switch {
	case r == nil:
		return ""
	case r.Asleep:
		return "asleep"
	}
	return ui.Milliseconds(r.DowntimeMS)
}

func (c *cli) describeMigration(w io.Writer, m move) error {
	pairs := [][2]string{
		{"ID", m.ID}, {"Pod", m.Pod}, {"From", m.From}, {"To", m.To}, {"Epoch", fmt.Sprint(m.Epoch)},
		{"Phase", string(m.Phase)}, {"Step", m.Step}, {"Outcome", m.Outcome}, {"Reason", m.Reason}, {"Trace ID", m.TraceID},
	}
	if m.Group != "" {
		pairs = append(pairs, [2]string{"Group", m.Group})
	}
	if handover := cmp.Or(m.Handover, cmp.Or(m.Report, &api.Report{}).Handover); handover != "" {
		pairs = append(pairs, [2]string{"Hand-over", handover})
	}
	if !m.Started.IsZero() {
		pairs = append(pairs, [2]string{"Started", c.when(m.Started)})
	}
	for _, r := range m.Refusals {
		pairs = append(pairs, [2]string{"Refusal", cmp.Or(r.Process, r.Node) + ": " + r.Reason}, [2]string{"  Fix", r.Cure})
	}
	for _, warning := range m.Warnings.List() {
		pairs = append(pairs, [2]string{"Warning", warning})
	}
	if r := m.Report; r != nil {
		for _, note := range r.Notes.List() {
			pairs = append(pairs, [2]string{"Note", note})
		}
		pairs = append(pairs, [2]string{"Mode", r.Mode}, [2]string{"Downtime", downtimeText(r)}, [2]string{"Total", ui.Duration(r.TotalMS)},
			[2]string{"Sent", fmt.Sprintf("%s, %s of it while paused", units.Size(r.BytesSent), units.Size(r.FrozenBytes))})
		if r.Rounds > 0 {
			pairs = append(pairs, [2]string{"Memory", fmt.Sprintf("%s in %s, %s saved", units.Size(r.MemoryBytes), ui.Count(r.Rounds, "round"), units.Size(r.SavedBytes))})
		}
		if r.FilesBytes > 0 {
			pairs = append(pairs, [2]string{"Files", fmt.Sprintf("%s, and %s in %s while paused", units.Size(r.FilesBytes), units.Size(r.FilesFrozenBytes), ui.Milliseconds(r.FilesFrozenMS))})
		}
		if r.ClosingConnections > 0 {
			pairs = append(pairs, [2]string{"Left behind", ui.Count(r.ClosingConnections, "closed connection")})
		}
		if r.ThrottledMS > 0 {
			pairs = append(pairs, [2]string{"Throttled", fmt.Sprintf("%s, to %.0f %% of its CPU time", ui.Duration(r.ThrottledMS), r.LowestCPUPct)})
		}
		if len(m.Steps) == 0 { // the history does not have them
			for _, s := range r.Steps {
				pairs = append(pairs, [2]string{"  " + s.Name, ui.Milliseconds(s.MS)})
			}
		}
	}
	return errors.Join(ui.Fields(w, pairs...), stepTable(w, m.Steps), roundTable(w, m.Rounds))
}

func stepTable(w io.Writer, steps []timedStep) error {
	if len(steps) == 0 {
		return nil
	}
	var rows [][]string
	for _, s := range steps {
		rows = append(rows, []string{s.Name, s.Node, "+" + ui.Milliseconds(s.StartMS), ui.Milliseconds(s.MS), s.State})
	}
	fmt.Fprintln(w)
	return ui.Table(w, []string{"STEP", "NODE", "BEGAN", "TOOK", "STATE"}, rows)
}

func roundTable(w io.Writer, rounds []api.Round) error {
	if len(rounds) == 0 {
		return nil
	}
	var rows [][]string
	for _, r := range rounds {
		rows = append(rows, []string{
			fmt.Sprint(r.Number), ui.Milliseconds(r.MS), units.Size(r.Bytes), units.Size(int64(r.DirtyRate)) + "/s", units.Size(int64(r.LinkRate)) + "/s",
			ui.Duration(r.EstimateMS), r.Why,
		})
	}
	fmt.Fprintln(w)
	return ui.Table(w, []string{"ROUND", "TOOK", "SENT", "DIRTY RATE", "LINK", "REMAINING", "DECISION"}, rows)
}
