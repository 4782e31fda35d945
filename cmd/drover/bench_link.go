package main

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"os/signal"
	"time"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/cmd/internal/ui"
	"github.com/drover-mesh/drover/internal/units"
	"github.com/drover-mesh/drover/test/bench/link"
	"github.com/drover-mesh/drover/test/wan"
)

func newBenchLink() *cobra.Command {
	var o link.Options
	var network string
	cmd := &cobra.Command{
		Use:   "link",
		Short: "Benchmark bulk transfer over an emulated link, beside TCP with BBR",
		Long: `Fills an emulated link with plain TCP and BBR, and then with drover's transport, the way a move sends memory.
Meanwhile it times 50 requests per second on drover's control connection. Both rates include slow start.
It runs in temporary network namespaces, without agents. Needs root.`,
		Example: `  drover bench link --wan lte --output json
  drover bench link --wan 200mbit/150ms,loss=0.5% --duration 70s
  drover bench link --wan satellite --block-tcp
  drover bench link --wan intercontinental --compete bbr`,
		Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if err := ui.CheckFormat(outputOf(cmd)); err != nil {
				return err
			}
			if o.Conditions, err = wan.ParseConditions(network); err == nil {
				err = o.Validate()
			}
			if err != nil {
				return badUsage(cmd, err)
			}
			if !link.Isolated() {
				return isolateBenchLink(cmd)
			}
			return runBenchLink(cmd, o)
		},
	}
	cmd.Flags().StringVar(&network, "wan", "intercontinental", wanUsage)
	cmd.Flags().DurationVar(&o.Duration, "duration", 20*time.Second, "`duration` of each of the two transfers")
	cmd.Flags().BoolVar(&o.BlockTCP, "block-tcp", false, "drop drover's TCP packets, like a firewall that admits only UDP")
	cmd.Flags().StringVar(&o.Compete, "compete", "", "run a TCP flow with this congestion `control` beside each transfer: bbr, cubic")
	cmd.Flags().Uint64Var(&o.Seed, "seed", 1, "`seed` of the link's losses and jitter")
	return cmd
}

// isolateBenchLink runs the command again in a new network namespace.
func isolateBenchLink(cmd *cobra.Command) error {
	ctx, stop := signal.NotifyContext(cmd.Context(), interrupts()...)
	defer stop()
	err := link.Isolate(ctx).Run()
	exit, exited := errors.AsType[*exec.ExitError](err)
	switch {
	case ctx.Err() != nil:
		return errInterrupted
	case exited && exit.Exited():
		return exitStatus(exit.ExitCode()) // it has printed its error
	case errors.Is(err, os.ErrPermission):
		return errors.New("the benchmark needs root to create namespaces and devices: run this with sudo")
	}
	return err
}

func runBenchLink(cmd *cobra.Command, o link.Options) error {
	ctx, stop := signal.NotifyContext(cmd.Context(), interrupts()...)
	defer stop()
	o.Log = slog.New(slog.NewTextHandler(cmd.ErrOrStderr(), &slog.HandlerOptions{Level: slog.LevelWarn}))
	structured := ui.Structured(outputOf(cmd))
	if !structured {
		fmt.Fprintf(cmd.ErrOrStderr(), "Measuring TCP and then drover, for %v each.\n", o.Duration)
	}
	r, err := link.Run(ctx, o)
	switch {
	case ctx.Err() != nil:
		return errInterrupted
	case err != nil:
		return err
	case structured:
		return ui.Encode(cmd.OutOrStdout(), outputOf(cmd), r)
	}
	return showLink(cmd.OutOrStdout(), r)
}

func showLink(w io.Writer, r link.Result) error {
	row := func(name string, mbit float64, t link.Transfer) []string {
		competitor := "-"
		if t.CompetitorMbit > 0 {
			competitor = fmt.Sprintf("%.1f Mbit/s (%.0f%%)", t.CompetitorMbit, 100*t.CompetitorShare)
		}
		return []string{name, fmt.Sprintf("%.1f Mbit/s", mbit), units.Size(t.Bytes), units.Size(t.WireBytes), competitor}
	}
	if err := ui.Table(w, []string{"SENDER", "RATE", "PAYLOAD", "WIRE", "COMPETITOR"}, [][]string{
		row("drover", r.DroverMbit, r.Drover), row("TCP with BBR", r.TCPBBRMbit, r.TCPBBR),
	}); err != nil {
		return err
	}
	_, err := fmt.Fprintf(w, "\ndrover sent %s over TCP.\nControl requests: %.0f ms when idle; p50 %.0f ms and p99 %.0f ms during the transfer.\n",
		units.Size(r.TCPLaneBytes), r.ControlIdleMS, r.ControlP50MS, r.ControlP99MS)
	return err
}
