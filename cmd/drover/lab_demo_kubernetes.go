package main

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/cmd/internal/ui"
	"github.com/drover-mesh/drover/internal/units"
	"github.com/drover-mesh/drover/test/kubedemo"
)

// progressOutput is standard output, unless that is reserved for a structured result.
func progressOutput(cmd *cobra.Command) io.Writer {
	if ui.Structured(outputOf(cmd)) {
		return cmd.ErrOrStderr()
	}
	return cmd.OutOrStdout()
}

func runKubeDemo(ctx context.Context, cmd *cobra.Command, o kubedemo.Options) error {
	r, err := kubedemo.Run(ctx, o, kubeDemoScreen{progressOutput(cmd)})
	if err != nil && ctx.Err() != nil {
		return errInterrupted
	}
	out := cmd.OutOrStdout()
	if ui.Structured(outputOf(cmd)) {
		return errors.Join(err, ui.Encode(out, outputOf(cmd), r))
	}
	if len(r.Moves) == 0 {
		return err
	}
	t := newSheet(r.Moves)
	t.column("MOVE", func(m kubedemo.Move) string { return m.From + " -> " + m.To })
	t.column("DOWNTIME", func(m kubedemo.Move) string { return ui.Milliseconds(m.DowntimeMS) })
	t.column("CLIENT WAITED", func(m kubedemo.Move) string { return ui.Milliseconds(m.ClientGapMS) })
	t.column("TOTAL", func(m kubedemo.Move) string { return ui.Duration(m.TotalMS) })
	t.column("SENT", func(m kubedemo.Move) string { return units.Size(m.BytesSent) })
	fmt.Fprintln(out)
	err = errors.Join(err, ui.Table(out, t.headings, t.rows))
	showDemoClient(out, r.Client)
	fmt.Fprintf(out, "The pod's restart count is %d.\n", r.RestartCount)
	if err == nil {
		fmt.Fprintln(out, "The lab left nothing behind.")
	}
	return err
}

type kubeDemoScreen struct{ out io.Writer }

func (s kubeDemoScreen) Say(line string) { fmt.Fprintln(s.out, line) }

func (s kubeDemoScreen) Moved(m kubedemo.Move) {
	fmt.Fprintf(s.out, "moved from %s to %s in %s, paused for %s; the client waited %s at most\n",
		m.From, m.To, ui.Duration(m.TotalMS), ui.Milliseconds(m.DowntimeMS), ui.Milliseconds(m.ClientGapMS))
}
