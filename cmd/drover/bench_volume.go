package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/cmd/internal/ui"
	"github.com/drover-mesh/drover/internal/units"
	"github.com/drover-mesh/drover/test/bench/migration"
	"github.com/drover-mesh/drover/test/wan"
)

// benchVolumeFlags holds the unparsed flags of drover bench volume.
type benchVolumeFlags struct {
	size, churn, network string
	options              migration.VolumeOptions
}

func newBenchVolume() *cobra.Command {
	f := benchVolumeFlags{size: "200MiB", churn: "1%/s", network: "200mbit/50ms"}
	cmd := &cobra.Command{
		Use:   "volume",
		Short: "Benchmark moves of a pod that keeps writing to its volume",
		Long: `Starts a temporary lab. In each run a pod fills a volume with incompressible files, overwrites random pages of
them, and moves to another site and back. After each move it checks all files against what it wrote. The lab is
always removed at the end. Needs root.

--against adds comparisons:
  rsync        copies the volume once while the pod writes and once after it stops; then rsync and drover
               each send the same set of changes
  files-last   drover, sending no file before the pause`,
		Example: `  drover bench volume --files 2000 --size 200MiB --runs 1
  drover bench volume --files 20000 --size 2GiB --churn 1%/s --wan 200mbit/50ms --runs 3 --against rsync,files-last -o json`,
		Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := ui.CheckFormat(outputOf(cmd)); err != nil {
				return err
			}
			if err := f.parse(); err != nil {
				return badUsage(cmd, err)
			}
			return runBenchVolume(cmd, f.options)
		},
	}
	o := &f.options
	cmd.Flags().IntVar(&o.Files, "files", 2000, "`number` of files")
	cmd.Flags().StringVar(&f.size, "size", f.size, "total `size` of the files")
	cmd.Flags().StringVar(&f.churn, "churn", f.churn, "share of the data overwritten per second, as `N%/s`")
	cmd.Flags().StringVar(&f.network, "wan", f.network, wanUsage)
	cmd.Flags().IntVar(&o.Runs, "runs", 3, "`number` of round trips; the result is the median")
	cmd.Flags().StringSliceVar(&o.Against, "against", nil, "`tools` to compare with: "+strings.Join(migration.VolumeRivals(), ", "))
	cmd.Flags().StringVar(&o.Name, "name", "", "lab `name` (default: bench-PID)")
	return cmd
}

// parse converts the flags that have units, and validates them.
func (f *benchVolumeFlags) parse() (err error) {
	o := &f.options
	if o.Name == "" {
		o.Name = fmt.Sprint("bench-", os.Getpid())
	}
	if o.Conditions, err = wan.ParseConditions(f.network); err != nil {
		return err
	}
	if o.Size, err = units.ParseSize(f.size); err != nil {
		return fmt.Errorf("--size %q: %w", f.size, err)
	}
	number, ok := strings.CutSuffix(f.churn, "%/s")
	percent, err := strconv.ParseFloat(number, 64)
	o.Churn = percent / 100
	switch {
	case !ok || err != nil || !(percent >= 0 && percent <= 100):
		return fmt.Errorf("--churn %q: want a share such as 1%%/s", f.churn)
	case o.Files < 1 || o.Size/(4<<10) < int64(o.Files):
		return errors.New("--files: want 1 or more, and 4 KiB of --size for each")
	case o.Runs < 1:
		return errors.New("--runs: want 1 or more")
	}
	return nil
}

// runBenchVolume runs the benchmark and prints the result.
func runBenchVolume(cmd *cobra.Command, o migration.VolumeOptions) error {
	ctx, stop := signal.NotifyContext(cmd.Context(), interrupts()...)
	defer stop()
	var out io.Writer = cmd.OutOrStdout()
	width := ui.TerminalWidth(os.Stdout)
	if ui.Structured(outputOf(cmd)) { // stdout holds only the result
		out, width = cmd.ErrOrStderr(), ui.TerminalWidth(os.Stderr)
	}
	shown := &benchScreen{ui.Progress{Screen: ui.Screen{Out: out, Width: width}}}
	r, err := migration.RunVolume(ctx, o, shown)
	shown.Clear()
	if err != nil && ctx.Err() != nil {
		fmt.Fprintln(cmd.ErrOrStderr(), "drover: interrupted; the lab was removed")
		err = errInterrupted
	}
	switch {
	case r.Median == nil:
	case ui.Structured(outputOf(cmd)):
		err = errors.Join(ui.Encode(cmd.OutOrStdout(), outputOf(cmd), r), err)
	default:
		showBenchVolume(out, r)
	}
	return err
}

// RanVolume implements [migration.VolumeScreen].
func (s *benchScreen) RanVolume(n int, t migration.VolumeTrial) {
	s.Line("run %d: %s before the pause, %s in %s during it; a client waited %s; %s on the way back; %s", n, units.Size(t.PresyncBytes),
		units.Size(t.FrozenBytes), ui.Milliseconds(t.FrozenMS), ui.Milliseconds(t.ClientGapMS), units.Size(t.ReturnBytes), sameFiles(t))
}

func sameFiles(t migration.VolumeTrial) string {
	if t.TreesEqual {
		return "all files correct"
	}
	return "FILES DIFFER"
}

// showBenchVolume prints the result as text.
func showBenchVolume(out io.Writer, r migration.VolumeResult) {
	m := r.Median
	fmt.Fprintf(out, "\n%s in %d files, %.3g %% overwritten per second, moved over %s, %s round trip; median of %d\n\n",
		units.Size(r.Size), r.Files, r.Churn, wan.Rate(r.RateBit), ui.Milliseconds(r.RTTms), len(r.Runs))
	t := tabwriter.NewWriter(out, 0, 0, 3, ' ', tabwriter.AlignRight)
	fmt.Fprintln(t, "\tWHILE RUNNING\tWHILE PAUSED\tSENT\t")
	fmt.Fprintf(t, "drover\t%s\t%s\t%s\t\n", ui.Duration(m.PresyncMS), ui.Milliseconds(m.FrozenMS), units.Size(m.PresyncBytes+m.FrozenBytes))
	for _, a := range m.Against {
		fmt.Fprintf(t, "%s\t%s\t%s\t%s\t\n", a.Name, ui.Duration(a.PresyncMS), ui.Milliseconds(a.FinalMS), units.Size(a.Bytes))
	}
	_ = t.Flush()
	for _, a := range m.Against {
		if s := a.SameChanges; s != nil {
			fmt.Fprintf(out, "\nthe same 10 s of changes: %s by drover, %s by %s\n", units.Size(s.DroverBytes), units.Size(s.RsyncBytes), a.Name)
		}
	}
	fmt.Fprintln(out)
	_ = ui.Fields(out,
		[2]string{"client gap", ui.Milliseconds(m.ClientGapMS)},
		[2]string{"downtime", ui.Milliseconds(m.DowntimeMS)},
		[2]string{"frozen", fmt.Sprintf("%s of files in %s", units.Size(m.FrozenBytes), ui.Milliseconds(m.FrozenMS))},
		[2]string{"way back", units.Size(m.ReturnBytes)},
		[2]string{"files", sameFiles(*m)},
		[2]string{"machine", fmt.Sprintf("%d x %s, %s, Linux %s", r.Machine.Cores, r.Machine.CPU, units.Size(r.Machine.Memory), r.Machine.Kernel)},
	)
}
