package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/cmd/internal/ui"
	"github.com/drover-mesh/drover/internal/units"
	"github.com/drover-mesh/drover/test/bench/wake"
)

func newBenchWake() *cobra.Command {
	var o wake.Options
	var memory string
	cmd := &cobra.Command{
		Use:   "wake",
		Short: "Measure how soon a sleeping pod answers",
		Long: `Starts a temporary lab with a Redis, puts it to sleep again and again, and times a request on a connection that stays open.
With --pods it also measures the memory that sleeping pods take, in five more minutes. The lab is always removed at the end. Needs root.`,
		Example: "  drover bench wake\n  drover bench wake --memory 1GiB --output json\n  drover bench wake --pods 200",
		Args:    noArgs,
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if err := ui.CheckFormat(outputOf(cmd)); err != nil {
				return err
			}
			if o.Memory, err = units.ParseSize(memory); err != nil || o.Memory > 64<<30 {
				return badUsage(cmd, errors.New("--memory: want a size up to 64GiB, such as 100MiB"))
			}
			if o.Wakes < 1 || o.Wakes > 1000 || o.Pods < 0 || o.Pods > 1000 {
				return badUsage(cmd, errors.New("want 1 to 1000 for --wakes, and 0 to 1000 for --pods"))
			}
			if o.Executable, err = os.Executable(); err != nil {
				return fmt.Errorf("finding this program: %w", err)
			}
			o.Name = cmp.Or(o.Name, fmt.Sprint("bench-", os.Getpid()))
			r, err := benchInLab(cmd, o, wake.Run)
			if err != nil {
				return err
			} else if ui.Structured(outputOf(cmd)) {
				return ui.Encode(cmd.OutOrStdout(), outputOf(cmd), r)
			}
			return showWake(cmd.OutOrStdout(), r)
		},
	}
	cmd.Flags().StringVar(&memory, "memory", "100MiB", "`size` of the data in the Redis")
	cmd.Flags().IntVar(&o.Wakes, "wakes", 20, "`number` of wakes")
	cmd.Flags().IntVar(&o.Pods, "pods", 0, "`number` of further sleeping pods, whose memory is measured")
	cmd.Flags().StringVar(&o.Name, "name", "", "lab `name` (default: bench-PID)")
	return cmd
}

func showWake(w io.Writer, r wake.Result) error {
	times := func(s wake.Spread) string { return fmt.Sprintf("%.1f ms, at most %.1f ms", s.P50, s.Max) }
	fields := [][2]string{
		{"First reply", times(r.FirstReply)}, {"Reply when awake", times(r.RoundTrip)}, {"Falling asleep", times(r.FallAsleep)},
		{"Wakes", fmt.Sprintf("%d with %s of data; %d resets, %d writes lost", r.Wakes, units.Size(r.MemoryBytes), r.Resets, r.Lost)},
	}
	if r.Pods > 0 {
		fields = append(fields, [2]string{"Sleeping pods", fmt.Sprintf("%d take %s of memory", r.Pods, units.Size(max(r.PodsBytes, 0)))})
	}
	return ui.Fields(w, fields...)
}
