package main

import (
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent/doctor"
	"github.com/drover-mesh/drover/cmd/internal/ui"
	"github.com/drover-mesh/drover/internal/units"
	"github.com/drover-mesh/drover/test/demo"
	"github.com/drover-mesh/drover/test/kubedemo"
	"github.com/drover-mesh/drover/test/wan"
	"github.com/drover-mesh/drover/test/workload"
)

// newLabDemo moves a live Redis between the sites of a lab.
func newLabDemo(flags *labFlags) *cobra.Command {
	o := demo.Options{}
	var kubernetes bool
	network, fill := "200mbit/50ms", "8MiB"
	cmd := &cobra.Command{
		Use:   "demo",
		Short: "Move a live Redis between the sites of a temporary lab",
		Long: `Starts a temporary lab and runs Redis in it. A client outside the mesh increments a counter over one connection,
as fast as it can, while the pod moves from site to site. Then the lab is removed.

The demo succeeds only if every move succeeds, the connection survives, no increment is lost or duplicated, and
the lab leaves nothing behind. Needs root.

With --kubernetes, the pod moves between two Kubernetes clusters, and the client connects through a NodePort.`,
		Example: "  drover lab demo\n  drover lab demo --sites 5 --moves 10 --wan 50mbit/120ms,loss=0.5% --fill 64MiB\n  drover lab demo -o json > demo.json\n  drover lab demo --kubernetes --moves 2",
		Args:    noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			var err error
			if o.Conditions, err = wan.ParseConditions(network); err != nil {
				return err
			}
			if o.Fill, err = units.ParseSize(fill); err != nil {
				return fmt.Errorf("--fill %q: %w", fill, err)
			}
			o.Name = flags.name
			if !cmd.Flags().Changed("name") {
				o.Name = "demo"
			}
			ctx, stop := signal.NotifyContext(cmd.Context(), os.Interrupt, syscall.SIGTERM)
			defer stop()
			screen, width := cmd.OutOrStdout(), ui.TerminalWidth(os.Stdout)
			if ui.Structured(outputOf(cmd)) {
				screen, width = cmd.ErrOrStderr(), nil // stdout holds only the result
			}
			if err := checkDemoPrograms(ctx, doctor.Real{}); err != nil {
				return err
			}
			if kubernetes {
				return runKubeDemo(ctx, cmd, kubedemo.Options{Name: o.Name, Conditions: o.Conditions, Moves: o.Moves, Fill: o.Fill})
			}
			r, err := demo.Run(ctx, o, newDemoScreen(screen, width))
			if ui.Structured(outputOf(cmd)) {
				if encodeErr := ui.Encode(cmd.OutOrStdout(), outputOf(cmd), r); encodeErr != nil {
					return encodeErr
				}
				return err
			}
			showDemo(screen, r)
			if err != nil && ctx.Err() != nil {
				return errInterrupted
			}
			return err
		},
	}
	cmd.Flags().IntVar(&o.Sites, "sites", 3, "`number` of sites")
	cmd.Flags().IntVar(&o.Moves, "moves", 6, "`number` of moves")
	cmd.Flags().StringVar(&network, "wan", network, wanUsage)
	cmd.Flags().StringVar(&fill, "fill", fill, "`size` of the random data in Redis")
	cmd.Flags().BoolVar(&kubernetes, "kubernetes", false, "move the pod between two Kubernetes clusters; needs make kubernetes")
	cmd.MarkFlagsMutuallyExclusive("kubernetes", "sites")
	return cmd
}

// demoScreen shows the demo's progress.
type demoScreen struct{ ui.Progress }

func newDemoScreen(out io.Writer, width func() int) *demoScreen {
	return &demoScreen{ui.Progress{Screen: ui.Screen{Out: out, Width: width}}}
}

func (s *demoScreen) Say(line string) { s.Line("%s", line) }

func (s *demoScreen) Moved(m demo.Move) {
	s.Line("%s The client waited %s at most.", ui.Summary(m.Report), ui.Milliseconds(m.ClientGapMS))
}

// showDemo prints the final table.
func showDemo(out io.Writer, r demo.Result) {
	if len(r.Moves) == 0 {
		return
	}
	fmt.Fprintln(out)
	t := tabwriter.NewWriter(out, 0, 0, 3, ' ', tabwriter.AlignRight)
	fmt.Fprintln(t, "MOVE\tDOWNTIME\tCLIENT WAITED\tTOTAL\tSENT\tSENT PAUSED\t")
	for _, m := range r.Moves {
		fmt.Fprintf(t, "%s -> %s\t%s\t%s\t%s\t%s\t%s\t\n", m.From, m.To, ui.Milliseconds(m.DowntimeMS), ui.Milliseconds(m.ClientGapMS),
			ui.Duration(m.TotalMS), units.Size(m.BytesSent), units.Size(m.FrozenBytes))
	}
	_ = t.Flush()
	showDemoClient(out, r.Client)
	if len(r.Leaks) == 0 {
		fmt.Fprintln(out, "The lab left nothing behind.")
	}
}

func showDemoClient(out io.Writer, c workload.Count) {
	fmt.Fprintf(out, "\nThe client used %d connection and saw %d resets. Of %d acknowledged increments, %d were lost and %d duplicated.\n",
		c.Connections, c.Resets, c.Acknowledged, c.Lost, c.Duplicated)
}
