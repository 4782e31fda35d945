package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/cmd/internal/ui"
	"github.com/drover-mesh/drover/internal/units"
	"github.com/drover-mesh/drover/test/bench/placement/simulate"
)

func newBenchPlacement() *cobra.Command {
	var (
		simulated bool
		runLive   func() error
		rttFile   string
		o         simulate.Options
	)
	cmd := &cobra.Command{
		Use:   "placement",
		Short: "Benchmark what rebalancing gains",
		Long: `Starts a temporary lab with nginx, Python and Redis at three sites. It measures response times and the traffic between
sites before, during and after drover rebalance --apply. The lab is always removed at the end. Needs root.

With --simulate, spreads microservice applications over a generated mesh, and compares drover's plan with a
greedy strategy. Up to 6 nodes and 12 pods, it also computes the optimum. This needs no root and starts no pod.

--rtt is a square matrix of round trips in ms, as CSV, with the sites' names in its first row and column.`,
		Example: `  drover bench placement -o json
  drover bench placement --simulate --rtt regions.csv --nodes 1000 --pods 10000 -o json`,
		Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := ui.CheckFormat(outputOf(cmd)); err != nil {
				return err
			}
			if !simulated {
				for _, name := range []string{"rtt", "nodes", "pods", "spare", "seed"} {
					if cmd.Flags().Changed(name) {
						return badUsage(cmd, fmt.Errorf("--%s needs --simulate", name))
					}
				}
				return runLive()
			}
			return runPlacementSimulation(cmd, rttFile, o)
		},
	}
	cmd.Flags().BoolVar(&simulated, "simulate", false, "run the planner on a generated mesh")
	cmd.Flags().StringVar(&rttFile, "rtt", "", "CSV `file` of round trips between the simulated sites")
	cmd.Flags().IntVar(&o.Nodes, "nodes", 100, "`number` of simulated nodes")
	cmd.Flags().IntVar(&o.Pods, "pods", 1000, "`number` of simulated pods")
	cmd.Flags().Float64Var(&o.Spare, "spare", 0.1, "`share` of the simulated capacity that is free")
	cmd.Flags().Uint64Var(&o.Seed, "seed", 1, "`number` that determines the simulated load")
	runLive = addLivePlacement(cmd)
	return cmd
}

func readRTTMatrix(path string) (simulate.Matrix, error) {
	if path == "" {
		return nil, errors.New("--simulate needs --rtt FILE, a CSV matrix of round trips in ms")
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("--rtt: %w", err)
	}
	defer f.Close()
	m, err := simulate.ReadMatrix(f)
	if err != nil {
		return nil, fmt.Errorf("--rtt %s: %w", path, err)
	}
	return m, nil
}

func runPlacementSimulation(cmd *cobra.Command, rttFile string, o simulate.Options) (err error) {
	if err := o.Validate(); err != nil {
		return badUsage(cmd, err)
	}
	if o.RTT, err = readRTTMatrix(rttFile); err != nil {
		return badUsage(cmd, err)
	}
	ctx, stop := signal.NotifyContext(cmd.Context(), interrupts()...)
	defer stop()
	fmt.Fprintf(cmd.ErrOrStderr(), "placing %d pods on %d nodes\n", o.Pods, o.Nodes)
	var r simulate.Result
	done := make(chan error, 1)
	go func() { // it only computes, so the process may exit without it
		var err error
		r, err = simulate.Run(o)
		done <- err
	}()
	select {
	case <-ctx.Done():
		return errInterrupted
	case err := <-done:
		if err != nil {
			return err
		}
	}
	if ui.Structured(outputOf(cmd)) {
		return ui.Encode(cmd.OutOrStdout(), outputOf(cmd), r)
	}
	return showPlacementSimulation(cmd.OutOrStdout(), r)
}

func showPlacementSimulation(out io.Writer, r simulate.Result) error {
	t := tabwriter.NewWriter(out, 0, 0, 3, ' ', 0)
	fmt.Fprintln(t, "STRATEGY\tMEAN LATENCY\tBETWEEN SITES\tMOVES")
	for _, s := range r.Strategies {
		fmt.Fprintf(t, "%s\t%.1f ms\t%s/s\t%d\n", s.Name, s.MeanLatencyMS, units.Size(s.CrossSiteBytes), s.Moves)
	}
	fmt.Fprintf(t, "\ndeleting all pods and placing them again gives %.1f ms\n", r.RedeployMS)
	if r.OptimumMS != nil {
		fmt.Fprintf(t, "the optimum is %.1f ms\n", *r.OptimumMS)
	}
	fmt.Fprintf(t, "drover planned for %d sites in %s\n", r.Sites, ui.Milliseconds(r.PlanMS))
	if r.Truncated {
		fmt.Fprintln(t, "the search reached its limit of work, so another plan may gain more")
	}
	return t.Flush()
}
