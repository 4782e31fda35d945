package main

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent/api"
)

func (c *cli) meshUpgrade() *cobra.Command {
	return &cobra.Command{
		Use:   "upgrade",
		Short: "Raise the mesh's feature level, after drover was upgraded on every node",
		Long: `Raises the mesh's feature level to the highest one that its nodes support, which turns on that level's features.
It installs nothing: first upgrade drover and restart the agent on every node. If a node is behind, the command
names it and changes nothing. drover status shows the level and whether it can be raised.

This cannot be undone: an older drover can no longer run in the mesh or join it. Pods are not affected.
You can run the command on any node, and running it again is harmless.`,
		Example: "  drover mesh upgrade\n  drover mesh upgrade -o json | jq .feature_level",
		Args:    noArgs,
		RunE: c.query(func(ctx context.Context, client *api.Client, _ []string) error {
			u, err := client.UpgradeMesh(ctx)
			if err != nil {
				return err
			}
			return c.print(u, func(w io.Writer) error {
				text := fmt.Sprintf("Raised the mesh from feature level %d to %d.", u.PreviousFeatureLevel, u.FeatureLevel)
				if u.FeatureLevel == u.PreviousFeatureLevel {
					text = fmt.Sprintf("The mesh is already at feature level %d, the highest that its nodes support.", u.FeatureLevel)
				}
				_, err := fmt.Fprintln(w, text)
				return err
			})
		}),
	}
}
