package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent/doctor"
	"github.com/drover-mesh/drover/cmd/internal/ui"
	"github.com/drover-mesh/drover/internal/units"
	"github.com/drover-mesh/drover/test/demo"
	"github.com/drover-mesh/drover/test/kubedemo"
	"github.com/drover-mesh/drover/test/wan"
)

func newBenchKubernetes() *cobra.Command {
	var o kubedemo.Options
	network, fill := "200mbit/50ms", "8MiB"
	cmd := &cobra.Command{
		Use:   "kubernetes",
		Short: "Benchmark moves between Kubernetes clusters against moves between plain hosts",
		Long: `Starts a temporary lab with two clusters, and moves a Redis back and forth between them while a client outside
increments a counter over one connection. Then it does the same between two plain hosts, over the same link. A gap
is the client's longest wait for an answer during one move. Needs root, and what make kubernetes builds.`,
		Example: "  drover bench kubernetes --moves 10 --output json\n  drover bench kubernetes --wan 1gbit/2ms --fill 256MiB",
		Args:    noArgs,
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if err := ui.CheckFormat(outputOf(cmd)); err != nil {
				return err
			}
			if o.Name == "" {
				o.Name = fmt.Sprint("bench-", os.Getpid())
			}
			if o.Moves < 1 {
				return badUsage(cmd, errors.New("--moves: want 1 or more"))
			}
			if o.Conditions, err = wan.ParseConditions(network); err != nil {
				return badUsage(cmd, err)
			}
			if o.Fill, err = units.ParseSize(fill); err != nil {
				return badUsage(cmd, fmt.Errorf("--fill %q: %w", fill, err))
			}
			return runBenchKubernetes(cmd, o)
		},
	}
	cmd.Flags().IntVar(&o.Moves, "moves", 10, "`number` of moves of each kind")
	cmd.Flags().StringVar(&network, "wan", network, wanUsage)
	cmd.Flags().StringVar(&fill, "fill", fill, "`size` of the random data in Redis")
	cmd.Flags().StringVar(&o.Name, "name", "", "lab `name` (default: bench-PID)")
	return cmd
}

func runBenchKubernetes(cmd *cobra.Command, o kubedemo.Options) error {
	ctx, stop := signal.NotifyContext(cmd.Context(), interrupts()...)
	defer stop()
	if err := checkDemoPrograms(ctx, doctor.Real{}); err != nil {
		return err
	}
	progress := progressOutput(cmd)
	clusters, err := kubedemo.Run(ctx, o, kubeDemoScreen{progress})
	var hosts demo.Result
	if err == nil {
		fmt.Fprintln(progress, "the same between plain hosts:")
		hosts, err = demo.Run(ctx, demo.Options{Name: o.Name, Sites: 2, Conditions: o.Conditions, Moves: o.Moves, Fill: o.Fill, HostPort: true}, newDemoScreen(progress, nil))
	}
	if err != nil && ctx.Err() != nil {
		return errInterrupted
	}
	if len(clusters.Moves) == 0 {
		return err
	}
	c := kubedemo.Compare(clusters, hosts)
	if ui.Structured(outputOf(cmd)) {
		return errors.Join(err, ui.Encode(cmd.OutOrStdout(), outputOf(cmd), c))
	}
	return errors.Join(err, showComparison(cmd.OutOrStdout(), c))
}

func showComparison(out io.Writer, c kubedemo.Comparison) error {
	hosts := "not measured"
	if c.HostGap.P50 > 0 {
		hosts = fmt.Sprintf("median %s; between clusters it is %.2f times that", ui.Milliseconds(c.HostGap.P50), c.ClientGap.P50/c.HostGap.P50)
	}
	fmt.Fprintln(out)
	return ui.Fields(out,
		[2]string{"Moves", fmt.Sprint(c.Moves)},
		[2]string{"Gap between clusters", fmt.Sprintf("median %s, longest %s", ui.Milliseconds(c.ClientGap.P50), ui.Milliseconds(c.ClientGap.Max))},
		[2]string{"Gap between hosts", hosts},
		[2]string{"Resets", fmt.Sprint(c.Resets)},
		[2]string{"Lost increments", fmt.Sprint(c.Lost)},
		[2]string{"Restart count", fmt.Sprint(c.RestartCount)},
	)
}
