package main

import (
	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent/tunnel"
)

// tunnelCommand runs WireGuard in user space, for kernels that lack it. The agent starts it.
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
	_ = cmd.MarkFlagRequired("device") // fails only if the flag is undefined
	return cmd
}
