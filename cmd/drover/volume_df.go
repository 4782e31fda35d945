package main

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/cmd/internal/ui"
	"github.com/drover-mesh/drover/internal/units"
)

func (c *cli) volumeDF() *cobra.Command {
	var node string
	cmd := &cobra.Command{
		Use: "df", Short: "Show a node's disk usage and limit",
		Long: `Shows what uses the space in a node's state directory. diskLimit in the agent's configuration limits the total.
At the limit, the node first evicts cached data. Then it refuses moves, standbys, checkpoints and images that don't
fit. Running pods are not stopped, and may write past the limit.`,
		Example: "  drover volume df\n  drover volume df --node fra -o json", Args: noArgs,
		RunE: c.query(func(ctx context.Context, client *api.Client, _ []string) error {
			u, err := client.DiskUsage(ctx, node)
			if err != nil {
				return err
			}
			return c.print(u, func(w io.Writer) error { return writeDiskUsage(w, u) })
		}),
	}
	cmd.Flags().StringVar(&node, "node", "", "`node` to show (default: this node)")
	return cmd
}

func writeDiskUsage(w io.Writer, u api.DiskUsage) error {
	err := ui.Table(w, []string{"WHAT", "SIZE", "SEE"}, [][]string{
		{"images", units.Size(u.Images), "drover image ls"},
		{"pods and volumes", units.Size(u.Pods), "drover pod ls, drover volume ls"},
		{"cached pod files", units.Size(u.Kept), "drover volume ls"},
		{"standbys", units.Size(u.Standbys), "drover pod get"},
		{"checkpoints", units.Size(u.Checkpoints), "drover checkpoint ls"},
		{"other", units.Size(u.Other), ""},
	})
	if err != nil {
		return err
	}
	limit := "and has no diskLimit"
	switch {
	case u.Limit > 0 && u.Used > u.Limit:
		limit = "more than its diskLimit of " + units.Size(u.Limit)
	case u.Limit > 0:
		limit = fmt.Sprintf("%d%% of its diskLimit of %s", 100*u.Used/u.Limit, units.Size(u.Limit))
	}
	_, err = fmt.Fprintf(w, "\n%s uses %s, %s; %s are free on that disk\n", u.Node, units.Size(u.Used), limit, units.Size(u.Free))
	return err
}
