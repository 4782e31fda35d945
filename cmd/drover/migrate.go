package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os/signal"
	"time"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/cmd/internal/ui"
	"github.com/drover-mesh/drover/internal/units"
)

func (c *cli) migrateCommand() *cobra.Command {
	var to, bandwidth string
	var dryRun bool
	var o api.MoveOptions
	cmd := &cobra.Command{
		Use:     "migrate POD --to SITE|NODE",
		Aliases: []string{"move"},
		Short:   "Move a pod to another site, running",
		Long: `Moves a pod to a node, or to a node of a site, and shows each step as it happens.

Ctrl-C cancels: it waits until the move is undone and the pod goes on where it was. A move that is past its
point of no return is finished instead. A second Ctrl-C leaves at once; the agents go on undoing.
If a move fails it is undone too, and the exit code is 5.

An agent may be stopped and started again meanwhile: as long as the pod runs where it was the move waits for that, and begins again
with what has arrived.

Before anything is touched both nodes look at the pod and at themselves. Everything that is against the move is
told, with the process that is to blame and what to do, and the exit code is 6. --dry-run does only this, and says
how long the move would take and the pod stand still.

--mode, --on-divergence and --downtime-budget go before what the pod's annotations say (drover.dev/migration-mode,
drover.dev/on-divergence, drover.dev/downtime-budget), and those before the defaults.`,
		Example: `  drover migrate redis --to fra
  drover migrate redis --to fra --dry-run
  drover migrate redis --to fra --downtime-budget 20ms --on-divergence fail
  drover migrate redis --to fra --mode hybrid --bandwidth 50mbit --timeout 10m`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := c.checkOutput(); err != nil {
				return err
			}
			if bandwidth != "" {
				rate, err := units.ParseRate(bandwidth)
				if err != nil {
					return &api.Error{Code: api.InvalidArgument, What: "moving " + args[0], Violations: []api.Violation{{Field: "bandwidth", Why: err.Error()}}}
				}
				o.Bandwidth = rate / 8
			}
			client := api.NewClient(c.socket)
			defer client.Close()
			if dryRun {
				ctx, stop := signal.NotifyContext(cmd.Context(), interrupts()...)
				defer stop()
				return c.dryRun(ctx, client, args[0], to, o)
			}
			return c.migrate(cmd.Context(), client, args[0], to, o)
		},
	}
	cmd.Flags().StringVar(&to, "to", "", "the `site or node` to move to")
	cmd.Flags().BoolVar(&dryRun, "dry-run", false, "only look whether the pod can move, and what it would take")
	cmd.Flags().StringVar(&o.Mode, "mode", "", "`how` its memory crosses: stop-copy, pre-copy, post-copy or hybrid (default: as the pod says, or "+string(migrate.DefaultMode)+")")
	cmd.Flags().StringVar(&o.OnDivergence, "on-divergence", "", "what to do if it writes memory faster than the link carries: `throttle`, freeze, hybrid or fail (default: as the pod says, or throttle)")
	cmd.Flags().DurationVar(&o.Budget, "downtime-budget", 0, "`time` that the last of its memory may take while it stands still (default: as the pod says, or 100ms)")
	cmd.Flags().StringVar(&bandwidth, "bandwidth", "", "send at this `rate` at most, such as 50mbit, also while it stands still (default: no limit)")
	cmd.Flags().DurationVar(&o.Timeout, "timeout", 0, "undo the move after this `time`, such as 10m, unless it is past its point of no return (default: never)")
	cmd.Flags().DurationVar(&o.Stall, "stall-timeout", 0, "the same after this `time` in which nothing of it could be sent (default: 2m if the link is down, or else never)")
	_ = cmd.MarkFlagRequired("to") // the flag is there
	return cmd
}

func (c *cli) migrate(ctx context.Context, client *api.Client, pod, to string, o api.MoveOptions) error {
	shown := &ui.Progress{Screen: ui.Screen{Out: c.out, Width: c.width}}
	var told api.Progress = shown
	if c.structured() {
		told = ui.Silent{}
	}
	o.Outlast = true // whoever has it cancelled says so
	var report api.Report
	err := c.interruptible(ctx, longRun{
		do: func(ctx context.Context) (err error) {
			defer shown.Clear()
			report, err = c.follow(ctx, client, pod, told, func(p api.Progress) (api.Report, error) { return client.Migrate(ctx, pod, to, o, p) })
			return err
		},
		undo: func(ctx context.Context) { c.cancel(ctx, client, pod) },
		left: "drover pod get " + pod + " shows where it runs",
	})
	if err != nil {
		return err
	}
	return c.print(report, func(w io.Writer) error {
		_, err := fmt.Fprintln(w, ui.Summary(report))
		return err
	})
}

// cancelPatience is how long a cancellation may take: the other node may be unreachable, and the quorum slow.
const cancelPatience = 2 * time.Minute

// cancelRetry is how often a move is asked for that its source doesn't know yet.
const cancelRetry = 100 * time.Millisecond

// cancel asks for a move to be undone, and says if it is too late. How it ends is for the move's own answer to say, which
// ends ctx.
func (c *cli) cancel(ctx context.Context, client *api.Client, pod string) {
	ctx, done := context.WithTimeout(ctx, cancelPatience)
	defer done()
	retry := time.NewTicker(cancelRetry)
	defer retry.Stop()
	for {
		_, err := client.CancelMigration(ctx, pod)
		if err == nil || ctx.Err() != nil {
			return
		}
		switch api.AsError(err).Code {
		case api.NotFound, api.Unavailable: // it is only about to begin, or its agent to start again
		case api.FailedPrecondition:
			fmt.Fprintln(c.err, "drover: too late to cancel:", err)
			return
		default:
			fmt.Fprintln(c.err, "drover: could not cancel:", err)
			return
		}
		select {
		case <-retry.C:
		case <-ctx.Done():
			if errors.Is(ctx.Err(), context.DeadlineExceeded) {
				fmt.Fprintln(c.err, "drover: could not cancel:", err)
			}
			return
		}
	}
}
