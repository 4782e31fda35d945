package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/cmd/internal/ui"
	"github.com/drover-mesh/drover/state"
)

func (c *cli) rebalanceCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "rebalance",
		Short: "Move pods closer to their peers and clients",
		Long: `Prints a plan of moves, each with its predicted gain and cost. The plan shortens the round trips of the measured
traffic, relieves overloaded nodes, and brings pods back within their sites and latency bounds. Pods with the
annotation drover.dev/rebalance: never stay where they are.

--apply makes a plan and carries it out. Ctrl-C rolls back the running step and starts no more.

Exit codes: 0 planned or done; 5 cancelled; 6 a step failed, or another rebalance is running.`,
		Example: "  drover rebalance\n  drover rebalance --apply\n  drover rebalance --apply -l app=shop --max-moves 3",
		Args:    noArgs,
	}
	req := &droverv1.RebalanceRequest{}
	apply := cmd.Flags().Bool("apply", false, "carry out the plan")
	cmd.Flags().StringVarP(&req.Selector, "selector", "l", "", "move only pods with these `labels`, such as app=shop")
	cmd.Flags().StringVarP(&req.Namespace, "namespace", "n", "", "only pods in this `namespace`")
	cmd.Flags().Int64Var(&req.MaxMoves, "max-moves", state.MaxRebalanced, "plan at most this `number` of moves")
	plan := c.query(func(ctx context.Context, client *api.Client, _ []string) error {
		plan, err := client.PlanRebalance(ctx, req)
		if err != nil {
			return err
		}
		return c.print(ui.Message(plan), func(w io.Writer) error {
			if err := ui.WriteRebalancePlan(w, plan); err != nil || len(plan.GetSteps()) == 0 {
				return err
			}
			_, err := fmt.Fprintln(w, "Nothing was changed. To move the pods, add --apply.")
			return err
		})
	})
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		switch { // to the API, these values mean no limit
		case req.GetMaxMoves() < 1:
			return api.Errorf(api.InvalidArgument, "", "--max-moves must be at least 1")
		case cmd.Flags().Changed("selector") && strings.TrimSpace(req.GetSelector()) == "":
			return api.Errorf(api.InvalidArgument, "", "the selector is empty").WithCure("name labels such as app=shop, or leave out -l")
		case *apply:
			return c.applyRebalance(cmd.Context(), req)
		}
		return plan(cmd, args)
	}
	return cmd
}

func (c *cli) applyRebalance(ctx context.Context, req *droverv1.RebalanceRequest) error {
	if err := c.checkOutput(); err != nil {
		return err
	}
	client := c.client()
	defer client.Close()
	shown := ui.RebalanceProgress{Screen: ui.Screen{Out: c.out, Width: c.width}}
	return c.interruptible(ctx, operation{
		do: func(ctx context.Context) error {
			defer shown.Clear()
			var printErr error
			err := client.ApplyRebalance(ctx, req, func(p *droverv1.RebalanceProgress) {
				if !c.structured() {
					shown.Show(p)
				} else if report := p.GetReport(); report != nil {
					printErr = ui.Encode(c.out, c.output, ui.Message(report))
				}
			})
			return cmp.Or(err, printErr)
		},
		undo:     func(ctx context.Context) { c.cancelRebalance(ctx, client) },
		exitHint: "the running step is rolled back, unless it is about to finish",
	})
}

// cancelRebalance requests the end of a rebalance, which may not have begun yet. The rebalance's own response ends ctx.
func (c *cli) cancelRebalance(ctx context.Context, client *api.Client) {
	ctx, done := context.WithTimeout(ctx, cancelTimeout)
	defer done()
	for {
		err := client.CancelRebalance(ctx)
		if err == nil || ctx.Err() != nil {
			return
		}
		if api.AsError(err).Code != api.NotFound {
			fmt.Fprintln(c.err, "drover: could not cancel:", err)
			return
		}
		select {
		case <-time.After(100 * time.Millisecond):
		case <-ctx.Done():
		}
	}
}
