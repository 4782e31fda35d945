package main

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/cmd/internal/ui"
	"github.com/drover-mesh/drover/internal/units"
)

func (c *cli) migrationCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "migration", Short: "Show and cancel moves"}
	cmd.AddCommand(
		&cobra.Command{
			Use:     "ls",
			Short:   "List running and recent moves",
			Example: "  drover migration ls\n  drover migration ls -o wide",
			Args:    noArgs,
			RunE: c.query(func(ctx context.Context, client *api.Client, _ []string) error {
				migrations, err := client.ListMigrations(ctx)
				if err != nil {
					return err
				}
				return c.print(map[string]any{"migrations": migrations}, func(w io.Writer) error { return c.migrationTable(w, migrations) })
			}),
		},
		&cobra.Command{
			Use:   "get ID",
			Short: "Show a move",
			Long: `Shows a move's phase. For a finished move it also shows the downtime, the bytes sent and the duration of each step.
The source node's agent keeps these figures until it restarts.`,
			Example: "  drover migration get m-ouxdypglk4gc\n  drover migration get m-ouxdypglk4gc -o yaml",
			Args:    argCount(1, 1),
			RunE: c.query(func(ctx context.Context, client *api.Client, args []string) error {
				m, err := client.GetMigration(ctx, args[0])
				if err != nil {
					return err
				}
				return c.print(m, func(w io.Writer) error { return describeMigration(w, m) })
			}),
		},
		&cobra.Command{
			Use:   "cancel ID|POD",
			Short: "Cancel a move and wait for the rollback",
			Long: `Cancels a move and waits until the pod is running on its old node again. A move that is past its point of no
return cannot be cancelled: it finishes, and the exit code is 6.`,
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

func (c *cli) migrationTable(w io.Writer, migrations []api.Migration) error {
	headings := []string{"ID", "POD", "FROM", "TO", "PHASE", "STEP"}
	if c.wide() {
		headings = append(headings, "EPOCH", "REASON")
	}
	var rows [][]string
	for _, m := range migrations {
		row := []string{m.ID, m.Pod, m.From, m.To, string(m.Phase), m.Step}
		if c.wide() {
			row = append(row, fmt.Sprint(m.Epoch), m.Reason)
		}
		rows = append(rows, row)
	}
	return ui.Table(w, headings, rows)
}

func describeMigration(w io.Writer, m api.Migration) error {
	pairs := [][2]string{
		{"ID", m.ID}, {"Pod", m.Pod}, {"From", m.From}, {"To", m.To}, {"Epoch", fmt.Sprint(m.Epoch)},
		{"Phase", string(m.Phase)}, {"Step", m.Step}, {"Reason", m.Reason},
	}
	for _, warning := range m.Warnings.List() {
		pairs = append(pairs, [2]string{"Warning", warning})
	}
	if r := m.Report; r != nil {
		pairs = append(pairs, [2]string{"Mode", r.Mode}, [2]string{"Downtime", ui.Milliseconds(r.DowntimeMS)}, [2]string{"Total", ui.Duration(r.TotalMS)},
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
		for _, s := range r.Steps {
			pairs = append(pairs, [2]string{"  " + s.Name, ui.Milliseconds(s.MS)})
		}
	}
	return ui.Fields(w, pairs...)
}
