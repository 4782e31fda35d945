package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/cmd/internal/ui"
	"github.com/drover-mesh/drover/internal/units"
	"github.com/drover-mesh/drover/test/bench/placement/live"
	"github.com/drover-mesh/drover/test/wan"
)

// addLivePlacement adds the flags of the benchmark in a lab, and returns the function that runs it.
func addLivePlacement(cmd *cobra.Command) (run func() error) {
	var o live.Options
	network := cmd.Flags().String("wan", "200mbit/50ms", "link between the lab's sites, as `RATE/RTT[,KEY=VALUE...]`")
	cmd.Flags().DurationVar(&o.Duration, "duration", 20*time.Second, "`duration` of each measurement in the lab, 10s to 1h")
	cmd.Flags().StringVar(&o.Name, "name", "", "lab `name` (default: bench-PID)")
	return func() (err error) {
		if o.Duration < 10*time.Second || o.Duration > time.Hour {
			return badUsage(cmd, errors.New("--duration: want 10s to 1h"))
		}
		if o.Conditions, err = wan.ParseConditions(*network); err != nil {
			return badUsage(cmd, err)
		}
		o.Name = cmp.Or(o.Name, fmt.Sprint("bench-", os.Getpid()))
		r, err := benchInLab(cmd, o, live.Run)
		if err != nil {
			return err
		} else if ui.Structured(outputOf(cmd)) {
			return ui.Encode(cmd.OutOrStdout(), outputOf(cmd), r)
		}
		return showLivePlacement(cmd.OutOrStdout(), r)
	}
}

func showLivePlacement(w io.Writer, r live.Result) error {
	row := func(name string, p live.Phase) []string {
		var sites []string
		for _, tier := range live.Tiers() {
			sites = append(sites, tier+"="+p.Sites[tier])
		}
		return []string{
			name, fmt.Sprintf("%.0f s", p.Seconds), fmt.Sprint(p.Requests), fmt.Sprintf("%.1f ms", p.P50ms), fmt.Sprintf("%.1f ms", p.P99ms),
			units.Size(int64(p.CrossSiteBytes)), strings.Join(sites, " "),
		}
	}
	rows := [][]string{row("before", r.Before), row("during", r.During), row("after", r.After)}
	if err := ui.Table(w, []string{"REBALANCE", "TIME", "REQUESTS", "P50", "P99", "BETWEEN SITES", "SITES"}, rows); err != nil {
		return err
	}
	failed := fmt.Sprint(r.FailedRequests)
	if r.FirstFailure != "" {
		failed += "; the first: " + r.FirstFailure
	}
	return ui.Fields(w, [2]string{"Moves", fmt.Sprint(r.Moves)}, [2]string{"Failed requests", failed})
}
