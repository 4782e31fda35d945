package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/cmd/internal/ui"
	"github.com/drover-mesh/drover/internal/units"
	"github.com/drover-mesh/drover/test/bench/migration"
	"github.com/drover-mesh/drover/test/wan"
)

func newBenchCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "bench",
		Short: "Run benchmarks on this machine",
	}
	cmd.AddCommand(newBenchMigrate(), newBenchVolume(), newBenchCutover(), newBenchLink(), newBenchKubernetes(), newBenchPlacement(), newBenchIdle(), newBenchWake())
	return cmd
}

// benchFlags holds the unparsed flags of drover bench migrate.
type benchFlags struct {
	memory, writes, network, table string
	options                        migration.Options
}

func newBenchMigrate() *cobra.Command {
	f := benchFlags{memory: "1GiB", writes: "1000/s", network: "150mbit/50ms"}
	cmd := &cobra.Command{
		Use:   "migrate",
		Short: "Benchmark moves of a pod under write load",
		Long: `Starts a temporary lab. Each run fills a pod with incompressible data and moves it, while clients overwrite the
data and a probe sends a request every millisecond, all over open connections. Afterwards every key is compared
with its last acknowledged value. The lab is always removed at the end. Needs root.

--against measures other tools in the same run, over the same network.`,
		Example: `  drover bench migrate --memory 100MiB --runs 1
  drover bench migrate --workload redis --memory 1GiB --writes 1000/s --wan 150mbit/50ms --mode stop-copy --runs 5 -o json
  drover bench migrate --memory 100MiB --against podman,runc-rsync
  drover bench migrate --workload postgres --memory 512MiB
  drover bench migrate --memory 100MiB --mode post-copy --runs 10 --same-pod --cut 3s
  drover bench migrate --runs 5 --table docs/BENCHMARKS.md
  drover bench migrate --workload pod.yaml --image web=web.tar --port 80`,
		Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := ui.CheckFormat(outputOf(cmd)); err != nil {
				return err
			}
			if err := f.parse(); err != nil {
				return badUsage(cmd, err)
			}
			return runBench(cmd, f.options, f.table)
		},
	}
	o := &f.options
	cmd.Flags().StringVar(&o.Workload, "workload", "redis", "`program` in the pod: "+strings.Join(migration.Workloads(), ", ")+", or a manifest file")
	cmd.Flags().StringArrayVar(&o.Images, "image", nil, "with a manifest: load an image, as `NAME=FILE`")
	cmd.Flags().StringVar(&o.Port, "port", "", "with a manifest: TCP `port` to probe")
	cmd.Flags().StringVar(&f.memory, "memory", f.memory, "`size` of the data in the pod")
	cmd.Flags().StringVar(&f.writes, "writes", f.writes, "random 1 KiB writes per second, as `N/s`")
	cmd.Flags().StringVar(&o.Pattern, "pattern", "uniform", "write `pattern` of memtouch: "+strings.Join(migration.Patterns(), ", "))
	cmd.Flags().StringVar(&f.network, "wan", f.network, wanUsage)
	cmd.Flags().StringVar(&o.Mode, "mode", string(migrate.DefaultMode), "migration `mode`: "+strings.Join(migration.Modes(), ", "))
	cmd.Flags().StringVar(&o.OnDivergence, "on-divergence", "throttle", "`action` if pre-copy does not converge: "+strings.Join(migration.Answers(), ", "))
	cmd.Flags().IntVar(&o.Runs, "runs", 3, "`number` of moves; the result is the median")
	cmd.Flags().BoolVar(&o.SamePod, "same-pod", false, "move one pod back and forth, instead of a new pod in each run")
	cmd.Flags().DurationVar(&o.Cut, "cut", 0, "cut the link for this `duration` during post-copy")
	cmd.Flags().StringSliceVar(&o.Against, "against", nil, "`tools` to compare with: "+strings.Join(migration.Rivals(), ", "))
	cmd.Flags().StringVar(&o.Baseline, "baseline", "", "repeat the runs with the agents of this drover `executable`")
	cmd.Flags().DurationVar(&o.Servers, "servers", 0, "move between plain nodes, at this `RTT` from the mesh's only server (default: between servers)")
	cmd.Flags().BoolVar(&o.Forecast, "forecast", false, "compare each move's downtime with the forecast of a dry run")
	cmd.Flags().StringVar(&f.table, "table", "", "measure 15 cases of sizes, links and workloads, and write the table into this `page`")
	cmd.MarkFlagsMutuallyExclusive("same-pod", "against")
	cmd.MarkFlagsMutuallyExclusive("table", "memory")
	cmd.MarkFlagsMutuallyExclusive("table", "wan")
	cmd.MarkFlagsMutuallyExclusive("table", "servers")
	cmd.MarkFlagsMutuallyExclusive("table", "baseline")
	cmd.Flags().StringVar(&o.Name, "name", "", "lab `name` (default: bench-PID)")
	return cmd
}

// parse converts the flags that have units, and validates them.
func (f *benchFlags) parse() (err error) {
	o := &f.options
	if o.Name == "" {
		o.Name = fmt.Sprint("bench-", os.Getpid())
	}
	if o.Conditions, err = wan.ParseConditions(f.network); err != nil {
		return err
	}
	if o.Memory, err = units.ParseSize(f.memory); err != nil {
		return fmt.Errorf("--memory %q: %w", f.memory, err)
	}
	number, ok := strings.CutSuffix(f.writes, "/s")
	o.Writes, err = strconv.ParseFloat(number, 64)
	switch {
	case !ok || err != nil || !(o.Writes >= 0 && o.Writes <= 1e6):
		return fmt.Errorf("--writes %q: want a rate such as 1000/s", f.writes)
	case o.Memory < 1<<20:
		return fmt.Errorf("--memory %q: want 1MiB or more", f.memory)
	case o.Runs < 1:
		return errors.New("--runs: want 1 or more")
	case o.Cut < 0:
		return errors.New("--cut must not be negative")
	case o.Servers < 0 || o.Servers > 2*time.Second:
		return errors.New("--servers: want a round trip of at most 2s")
	}
	return nil
}

// runBench runs the benchmark and prints the result.
func runBench(cmd *cobra.Command, o migration.Options, table string) error {
	ctx, stop := signal.NotifyContext(cmd.Context(), interrupts()...)
	defer stop()
	var out io.Writer = cmd.OutOrStdout()
	width := ui.TerminalWidth(os.Stdout)
	if ui.Structured(outputOf(cmd)) { // stdout holds only the result
		out, width = cmd.ErrOrStderr(), ui.TerminalWidth(os.Stderr)
	}
	shown := &benchScreen{ui.Progress{Screen: ui.Screen{Out: out, Width: width}}}
	var results []migration.Result
	var err error
	if table == "" {
		var r migration.Result
		r, err = migration.Run(ctx, o, shown)
		results = []migration.Result{r}
	} else {
		results, err = benchTable(ctx, table, strings.Join(append([]string{"drover"}, os.Args[1:]...), " "), o, shown)
	}
	shown.Clear()
	if err != nil && ctx.Err() != nil {
		fmt.Fprintln(cmd.ErrOrStderr(), "drover: interrupted; the lab was removed")
		err = errInterrupted
	}
	measured := slices.DeleteFunc(results, func(r migration.Result) bool { return r.Median == nil })
	switch {
	case len(measured) == 0:
	case !ui.Structured(outputOf(cmd)):
		for _, r := range measured {
			showBench(out, r)
		}
	case table == "":
		err = errors.Join(ui.Encode(cmd.OutOrStdout(), outputOf(cmd), measured[0]), err)
	default:
		err = errors.Join(ui.Encode(cmd.OutOrStdout(), outputOf(cmd), measured), err)
	}
	return err
}

// benchInLab runs a benchmark that has one line of status.
func benchInLab[O, R any](cmd *cobra.Command, o O, run func(context.Context, O, func(string)) (R, error)) (R, error) {
	ctx, stop := signal.NotifyContext(cmd.Context(), interrupts()...)
	defer stop()
	screen := ui.Screen{Out: cmd.ErrOrStderr(), Width: ui.TerminalWidth(os.Stderr)}
	status := screen.Overwrite
	if screen.Width == nil {
		status = func(line string) { fmt.Fprintln(screen.Out, line) }
	}
	r, err := run(ctx, o, status)
	screen.Clear()
	if err != nil && ctx.Err() != nil {
		fmt.Fprintln(cmd.ErrOrStderr(), "drover: interrupted; the lab was removed")
		err = errInterrupted
	}
	return r, err
}
