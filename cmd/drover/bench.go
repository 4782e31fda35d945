package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"strings"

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
		Short: "Measure what drover does, on this machine",
	}
	cmd.AddCommand(newBenchMigrate(), newBenchVolume(), newBenchCutover())
	return cmd
}

// benchFlags are the flags of drover bench migrate as they are typed.
type benchFlags struct {
	memory, writes, network, table string
	options                        migration.Options
}

func newBenchMigrate() *cobra.Command {
	f := benchFlags{memory: "1GiB", writes: "1000/s", network: "150mbit/50ms"}
	cmd := &cobra.Command{
		Use:   "migrate",
		Short: "Measure moves of a filled pod under load, and what its clients notice",
		Long: `Starts a lab of its own, and in each run fills a pod with data that can't be compressed, lets clients overwrite it at a rate
and a probe ask it every millisecond, all over open connections, and moves it. Then every key is compared with what was
acknowledged last. The lab is taken down however it ends. Needs root.

--against does the same by other means in the same run, over the same network.`,
		Example: `  drover bench migrate --memory 100MiB --runs 1
  drover bench migrate --workload redis --memory 1GiB --writes 1000/s --wan 150mbit/50ms --mode stop-copy --runs 5 -o json
  drover bench migrate --memory 100MiB --against podman,runc-rsync
  drover bench migrate --workload postgres --memory 512MiB
  drover bench migrate --memory 100MiB --mode post-copy --runs 10 --same-pod --cut 3s
  drover bench migrate --runs 5 --table docs/BENCHMARKS.md
  drover bench migrate --workload pod.yaml --image web=web.tar --port 80`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := ui.CheckFormat(outputOf(cmd)); err != nil {
				return err
			}
			if err := f.parse(); err != nil {
				return usageError{err: err, command: cmd.CommandPath(), line: cmd.UseLine()}
			}
			return runBench(cmd, f.options, f.table)
		},
	}
	o := &f.options
	cmd.Flags().StringVar(&o.Workload, "workload", "redis", "the `program` in the pod: "+strings.Join(migration.Workloads(), ", ")+", or the file of a manifest")
	cmd.Flags().StringArrayVar(&o.Images, "image", nil, "for a manifest: the image NAME is in FILE, as `NAME=FILE`")
	cmd.Flags().StringVar(&o.Port, "port", "", "for a manifest: the TCP `port` that the probe connects to")
	cmd.Flags().StringVar(&f.memory, "memory", f.memory, "what it is filled with, as a `size` such as 100MiB")
	cmd.Flags().StringVar(&f.writes, "writes", f.writes, "overwrites of a KiB each, at random places, as `N/s`")
	cmd.Flags().StringVar(&o.Pattern, "pattern", "uniform", "which pages memtouch overwrites: `pattern`, one of "+strings.Join(migration.Patterns(), ", "))
	cmd.Flags().StringVar(&f.network, "wan", f.network, "rate and round-trip time between any two sites, and more, as `RATE/RTT[,KEY=VALUE...]` with the keys of drover lab wan set")
	cmd.Flags().StringVar(&o.Mode, "mode", string(migrate.DefaultMode), "how the memory moves: `mode`, one of "+strings.Join(migration.Modes(), ", "))
	cmd.Flags().StringVar(&o.OnDivergence, "on-divergence", "throttle", "what to do if the pod writes memory faster than the link carries: `answer`, one of "+strings.Join(migration.Answers(), ", "))
	cmd.Flags().IntVar(&o.Runs, "runs", 3, "`number` of moves, each of a new pod; the result is their median")
	cmd.Flags().BoolVar(&o.SamePod, "same-pod", false, "move one pod to and fro, over whose connections its clients go on, and not a new one each run")
	cmd.Flags().DurationVar(&o.Cut, "cut", 0, "cut the link for this `time` while memory follows a pod that runs at the target already: post-copy and hybrid")
	cmd.Flags().StringSliceVar(&o.Against, "against", nil, "what to compare with, as a `list` of "+strings.Join(migration.Rivals(), ", "))
	cmd.Flags().StringVar(&f.table, "table", "", "measure 10 MiB to 4 GiB over three links, and write the table of them into that `page`")
	cmd.MarkFlagsMutuallyExclusive("same-pod", "against")
	cmd.MarkFlagsMutuallyExclusive("table", "memory")
	cmd.MarkFlagsMutuallyExclusive("table", "wan")
	cmd.Flags().StringVar(&o.Name, "name", "", "`name` of the lab (default: bench- and the process id)")
	return cmd
}

// parse reads what is typed with units.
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
		return errors.New("--cut: want no time below zero")
	}
	return nil
}

// runBench measures, and shows it.
func runBench(cmd *cobra.Command, o migration.Options, table string) error {
	ctx, stop := signal.NotifyContext(cmd.Context(), interrupts()...)
	defer stop()
	var out io.Writer = cmd.OutOrStdout()
	width := ui.TerminalWidth(os.Stdout)
	if ui.Structured(outputOf(cmd)) { // the result stands alone on stdout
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
		fmt.Fprintln(cmd.ErrOrStderr(), "drover: interrupted; the lab is gone")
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
