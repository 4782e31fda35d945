package main

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/cmd/internal/ui"
	"github.com/drover-mesh/drover/internal/units"
)

// errDamaged means that a scrub found damage. The details are already printed.
var errDamaged = errors.New("damaged")

func (c *cli) volumeScrub() *cobra.Command {
	var node string
	cmd := &cobra.Command{
		Use: "scrub", Short: "Verify a node's stored data, and repair or remove what is damaged",
		Long: `Reads a node's image layers, cached pod files, checkpoints and standbys from disk, and checks their digests. Cached
pod files have no digests: they are compared with the pod's files when the pod returns.

Damaged data is repaired from this node or another one. It is removed if nothing needs it, or if it will be
recreated automatically. Any remaining damage is reported with a fix. Pods keep running.

The exit code is 1 if anything was damaged.`,
		Example: "  drover volume scrub\n  drover volume scrub --node fra -o json", Args: noArgs,
		RunE: c.query(func(ctx context.Context, client *api.Client, _ []string) error {
			shown := &ui.Screen{Out: c.out, Width: c.width}
			progress := func(p api.ScrubProgress) {
				shown.Overwrite(fmt.Sprintf("  %d of %d, %s  %s", p.Done+1, p.Total, units.Size(p.Bytes), scrubItem(p.Kind, p.Name)))
			}
			if c.structured() {
				progress = func(api.ScrubProgress) {}
			}
			report, err := client.Scrub(ctx, node, progress)
			shown.Clear()
			if err != nil && errors.Is(ctx.Err(), context.Canceled) {
				return errInterrupted
			}
			if err == nil {
				err = c.print(report, func(w io.Writer) error { return writeScrub(w, report) })
			}
			if err == nil && len(report.Damaged) > 0 {
				err = errDamaged
			}
			return err
		}),
	}
	cmd.Flags().StringVar(&node, "node", "", "`node` to scrub (default: this node)")
	return cmd
}

// scrubItem names an item that a scrub checks.
func scrubItem(kind, name string) string {
	switch kind {
	case "layer":
		name = shortID(name)
	case "kept pod":
		kind = "cached pod"
	}
	return kind + " " + name
}

func writeScrub(w io.Writer, r api.ScrubReport) error {
	for _, d := range r.Damaged {
		outcome := string(d.Outcome)
		switch d.Outcome {
		case api.Stays:
			outcome = "damaged"
		case api.Mended:
			outcome = "repaired"
		}
		fmt.Fprintf(w, "%s is %s: %s\n", scrubItem(d.Kind, d.Name), outcome, d.Reason)
		if d.Cure != "" {
			fmt.Fprintf(w, "  %s\n", d.Cure)
		}
	}
	damaged := "nothing is damaged"
	if n := len(r.Damaged); n > 0 {
		damaged = fmt.Sprintf("%d damaged", n)
	}
	_, err := fmt.Fprintf(w, "scrubbed %s, %s, %s, %s: %s\n",
		ui.Count(r.Layers, "layer"), ui.Count(r.KeptPods, "cached pod"), ui.Count(r.Checkpoints, "checkpoint"), units.Size(r.Bytes), damaged)
	return err
}
