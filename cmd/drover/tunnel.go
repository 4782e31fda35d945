package main

import (
	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent/tunnel"
)

// tunnelCommand is the process that is a WireGuard device where the kernel has none. Agents start it.
func (c *cli) tunnelCommand() *cobra.Command {
	var device string
	cmd := &cobra.Command{
		Use:     "tunnel",
		Short:   "Run WireGuard in user space if the kernel lacks it (started by the agent)",
		Example: "  drover tunnel --device drover-wg0",
		Hidden:  true,
		Args:    noArgs,
		RunE:    func(*cobra.Command, []string) error { return tunnel.Run(device) },
	}
	cmd.Flags().StringVar(&device, "device", "", "`name` of the device")
	_ = cmd.MarkFlagRequired("device") // the flag is there
	return cmd
}
