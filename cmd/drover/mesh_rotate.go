package main

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent/api"
)

func (c *cli) meshRotateKeys() *cobra.Command {
	return &cobra.Command{
		Use:   "rotate-keys",
		Short: "Rotate the WireGuard keys of all nodes",
		Long: `Gives every node new WireGuard keys, in a mesh whose overlay is wireguard. No packet is lost: the old keys stay
valid until all nodes use the new ones. This takes a few seconds. If a node is unreachable, the command waits for it.`,
		Example: "  drover mesh rotate-keys",
		Args:    noArgs,
		RunE: c.query(func(ctx context.Context, client *api.Client, _ []string) error {
			if err := client.RotateKeys(ctx); err != nil {
				return err
			}
			return c.print(map[string]bool{"rotated": true}, func(w io.Writer) error {
				_, err := fmt.Fprintln(w, "All nodes have new keys.")
				return err
			})
		}),
	}
}
