package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/cmd/internal/ui"
	"github.com/drover-mesh/drover/internal/units"
	"github.com/drover-mesh/drover/test/bench/idle"
	"github.com/drover-mesh/drover/test/lab"
)

func newBenchIdle() *cobra.Command {
	var o idle.Options
	cmd := &cobra.Command{
		Use:   "idle",
		Short: "Measure what an idle node costs",
		Long: `Starts a temporary lab of three servers and some plain nodes, and spreads idle pods behind a Service over it.
When the mesh has settled, it measures each agent's CPU time and memory, and the bytes that its site sends and receives.
That takes about six minutes. The lab is always removed at the end. Needs root.`,
		Example: "  drover bench idle\n  drover bench idle --sites 12 --pods 100 --output json",
		Args:    noArgs,
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if err := ui.CheckFormat(outputOf(cmd)); err != nil {
				return err
			}
			if err := checkIdle(o); err != nil {
				return badUsage(cmd, err)
			}
			if o.Executable, err = os.Executable(); err != nil {
				return fmt.Errorf("finding this program: %w", err)
			}
			if o.Settle < idle.Settle {
				fmt.Fprintf(cmd.ErrOrStderr(), "Warning: the figures will be too high, because the mesh takes %s to settle\n", idle.Settle)
			}
			o.Name = cmp.Or(o.Name, fmt.Sprint("bench-", os.Getpid()))
			r, err := benchInLab(cmd, o, idle.Run)
			if err != nil {
				return err
			} else if ui.Structured(outputOf(cmd)) {
				return ui.Encode(cmd.OutOrStdout(), outputOf(cmd), r)
			}
			return showIdle(cmd.OutOrStdout(), r)
		},
	}
	cmd.Flags().IntVar(&o.Sites, "sites", 5, fmt.Sprintf("`number` of nodes, %d to %d", idle.MinSites, lab.MaxSites))
	cmd.Flags().IntVar(&o.Pods, "pods", 0, fmt.Sprintf("`number` of pods in the mesh, up to %d", idle.MaxPods))
	cmd.Flags().DurationVar(&o.Settle, "settle", idle.Settle, "`duration` to wait for unused connections to close, up to 1h")
	cmd.Flags().DurationVar(&o.Duration, "duration", 2*time.Minute, "`duration` of the measurement, 1s to 1h")
	cmd.Flags().StringVar(&o.Name, "name", "", "lab `name` (default: bench-PID)")
	return cmd
}

func checkIdle(o idle.Options) error {
	switch {
	case o.Sites < idle.MinSites || o.Sites > lab.MaxSites:
		return fmt.Errorf("--sites: want %d to %d, of which 3 are servers", idle.MinSites, lab.MaxSites)
	case o.Pods < 0 || o.Pods > idle.MaxPods:
		return fmt.Errorf("--pods: want 0 to %d", idle.MaxPods)
	case o.Settle < 0 || o.Settle > time.Hour:
		return errors.New("--settle: want 0s to 1h")
	case o.Duration < time.Second || o.Duration > time.Hour:
		return errors.New("--duration: want 1s to 1h")
	}
	return nil
}

func showIdle(w io.Writer, r idle.Result) error {
	const month = 30 * 24 * time.Hour
	row := func(role string, u idle.Use) []string {
		return []string{
			role, fmt.Sprintf("%.2f%%", u.CPUPercent), units.Size(u.RSSBytes), fmt.Sprintf("%.0f B/s", u.WANBytesPerSecond),
			fmt.Sprintf("%.1f GB", u.WANBytesPerSecond*month.Seconds()/1e9),
		}
	}
	return ui.Table(w, []string{"ROLE", "CPU", "MEMORY", "WAN", "A MONTH"}, [][]string{row("plain", r.Plain), row("follower", r.Follower), row("leader", r.Leader)})
}
