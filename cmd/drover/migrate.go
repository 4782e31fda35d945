package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os/signal"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/cmd/internal/ui"
	"github.com/drover-mesh/drover/internal/resource"
	"github.com/drover-mesh/drover/internal/units"
)

func (c *cli) migrateCommand() *cobra.Command {
	var to, bandwidth, selector string
	var dryRun, restart bool
	var accept []string
	var o api.MoveOptions
	cmd := &cobra.Command{
		Use:     "migrate POD --to SITE|NODE",
		Aliases: []string{"move"},
		Short:   "Live-migrate a pod, or a group of pods, to another site or node",
		Long: `Moves a running pod to a node, or to any node of a site, and shows each step.

First, both nodes check that the move is possible. If it is not, drover lists every obstacle, the process that
causes it and the fix, and exits with code 6. --dry-run runs only these checks, and estimates the duration and the
downtime.

A move that would lose data or break the program is refused too. --accept lets it go ahead despite the findings that
you name. --restart avoids them: it stops the pod, and starts it at the target with its files, but not its memory.

A move that fails is rolled back: the pod keeps running on its old node, and the exit code is 5. Ctrl-C cancels the
move and waits for the rollback, unless the move is past its point of no return; then it finishes. A second Ctrl-C
exits at once, and the agents complete the rollback.

If the servers are far away, the pod is handed over early: it resumes without waiting for them. If the target is
lost during that pause or just after it, the pod stays paused until the target is back, fails over or is removed. It
may then lose its connections, and what it did on the target. --handover committed shortens that window.

If an agent restarts while the pod is still running on its old node, the move waits for the agent and starts again.
It sends the memory again, but not the files and complete image layers.

With -l or a workload's KIND/NAME instead of POD, up to 32 running pods of one namespace move as a group. All are copied
while they run, and then cut over together. If one fails before the point of no return, all are rolled back. They share
--bandwidth equally.

--mode, --on-divergence, --downtime-budget and --handover override the pod's annotations drover.dev/migration-mode,
drover.dev/on-divergence, drover.dev/downtime-budget and move.drover.dev/handover, which override the defaults.`,
		Example: `  drover migrate redis --to fra
  drover migrate redis --to fra --dry-run
  drover migrate -l app=shop --to fra
  drover migrate statefulset/db --to fra
  drover migrate grafana --to fra --restart
  drover migrate redis --to fra --downtime-budget 20ms --on-divergence fail
  drover migrate redis --to fra --mode hybrid --bandwidth 50mbit --timeout 10m`,
		Args: func(cmd *cobra.Command, args []string) error {
			if !cmd.Flags().Changed("selector") {
				if len(args) == 2 && resource.KindOf(args[0]) != "" {
					return nil
				}
				return argCount(1, 1)(cmd, args)
			}
			if len(args) > 0 {
				return errors.New("name a pod or use --selector, not both")
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := c.checkOutput(); err != nil {
				return err
			}
			if bandwidth != "" {
				rate, err := units.ParseRate(bandwidth)
				if err != nil {
					return &api.Error{Code: api.InvalidArgument, What: "moving " + cmp.Or(append(args, "a group")...), Violations: []api.Violation{{Field: "bandwidth", Why: err.Error()}}}
				}
				o.Bandwidth = rate / 8
			}
			if o.Accept = strings.Join(accept, ","); restart {
				o.Mode = api.ModeRestart
			}
			client := c.client()
			defer client.Close()
			args, err := c.podsToMove(cmd.Context(), client, args, selector)
			if err != nil {
				return err
			}
			if len(args) > 1 && restart {
				return usageError{errors.New("--restart takes one pod"), "name one of " + strings.Join(args, ", ")}
			}
			if len(args) > 1 || cmd.Flags().Changed("selector") {
				return c.migrateGroup(cmd.Context(), client, api.GroupRequest{Pods: args, To: to, DryRun: dryRun, Options: o})
			}
			if dryRun {
				ctx, stop := signal.NotifyContext(cmd.Context(), interrupts()...)
				defer stop()
				return c.dryRun(ctx, client, args[0], to, o)
			}
			return c.migrate(cmd.Context(), client, args[0], to, o)
		},
	}
	cmd.Flags().StringVar(&to, "to", "", "`name` of the target site or node")
	cmd.Flags().StringVarP(&selector, "selector", "l", "", "move the pods that match this label `selector` together")
	cmd.Flags().BoolVar(&dryRun, "dry-run", false, "only check the move and estimate its cost")
	cmd.Flags().StringVar(&o.Mode, "mode", "", "migration `mode`: stop-copy, pre-copy, post-copy or hybrid (default: the pod's annotation, or "+string(migrate.DefaultMode)+")")
	cmd.Flags().StringVar(&o.OnDivergence, "on-divergence", "", "`action` if the pod dirties memory faster than the link sends it: throttle, freeze, hybrid or fail (default: the pod's annotation, or throttle)")
	cmd.Flags().StringVar(&o.Handover, "handover", "", "`order` of the hand-over: early resumes the pod without waiting for the servers, committed waits for them, auto is early if they are far away (default: the pod's annotation, or auto)")
	cmd.Flags().DurationVar(&o.Budget, "downtime-budget", 0, "target `duration` of the final memory transfer, while the pod is paused (default: the pod's annotation, or 100ms)")
	cmd.Flags().StringVar(&bandwidth, "bandwidth", "", "`rate` limit, such as 50mbit; also applies while the pod is paused")
	cmd.Flags().DurationVar(&o.Timeout, "timeout", 0, "roll back after this `duration`, unless past the point of no return")
	cmd.Flags().DurationVar(&o.Stall, "stall-timeout", 0, "roll back if nothing could be sent for this `duration` (default: 2m if the link is down, otherwise never)")
	cmd.Flags().StringSliceVar(&accept, "accept", nil, "move despite the findings with these `names`, besides those in the annotation move.drover.dev/accept")
	cmd.Flags().BoolVar(&restart, "restart", false, "stop the pod, and start it at the target with its files")
	for _, live := range []string{"selector", "dry-run", "mode", "on-divergence", "handover", "downtime-budget", "bandwidth", "timeout", "stall-timeout", "accept"} {
		cmd.MarkFlagsMutuallyExclusive("restart", live)
	}
	_ = cmd.MarkFlagRequired("to") // fails only if the flag is undefined
	return annotate(cmd, podsKey, ownPods)
}

func (c *cli) migrate(ctx context.Context, client *api.Client, pod, to string, o api.MoveOptions) error {
	shown := &ui.Progress{Screen: ui.Screen{Out: c.out, Width: c.width}}
	var progress api.Progress = shown
	if c.structured() {
		progress = ui.Silent{}
	}
	o.Outlast = true // only an explicit cancel ends the move, not a lost connection
	var report api.Report
	err := c.interruptible(ctx, operation{
		do: func(ctx context.Context) (err error) {
			defer shown.Clear()
			report, err = c.follow(ctx, client, pod, progress, func(p api.Progress) (api.Report, error) { return client.Migrate(ctx, pod, to, o, p) })
			return err
		},
		undo: func(ctx context.Context) {
			if o.Mode == api.ModeRestart {
				fmt.Fprintln(c.err, "drover: a restart can't be cancelled")
				return
			}
			c.cancel(ctx, client, pod)
		},
		exitHint: "drover pod get " + pod + " shows where it runs",
	})
	if err != nil {
		return err
	}
	return c.print(report, func(w io.Writer) error {
		_, err := fmt.Fprintln(w, ui.Summary(report))
		return err
	})
}

// cancelTimeout limits a cancellation: the other node may be unreachable, or the quorum slow.
const cancelTimeout = 2 * time.Minute

// cancelRetry is the retry interval while the source node does not know the move yet.
const cancelRetry = 100 * time.Millisecond

// cancel requests a rollback, and reports if it is too late. The move's own response gives the outcome, and ends ctx.
func (c *cli) cancel(ctx context.Context, client *api.Client, pod string) {
	ctx, done := context.WithTimeout(ctx, cancelTimeout)
	defer done()
	retry := time.NewTicker(cancelRetry)
	defer retry.Stop()
	for {
		_, err := client.CancelMigration(ctx, pod)
		if err == nil || ctx.Err() != nil {
			return
		}
		switch api.AsError(err).Code {
		case api.NotFound, api.Unavailable: // the move has not started yet, or its agent is restarting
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
