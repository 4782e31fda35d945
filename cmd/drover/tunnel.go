package main

import (
	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent/tunnel"
)

// tunnelCommand runs WireGuard in user space, or a relay. The agent starts it.
func (c *cli) tunnelCommand() *cobra.Command {
	var device, control string
	var relay uint16
	cmd := &cobra.Command{
		Use:     "tunnel",
		Short:   "Run WireGuard in user space, or a relay for nodes behind NAT (started by the agent)",
		Example: "  drover tunnel --device drover-wg0",
		Hidden:  true,
		Args:    noArgs,
		RunE: func(*cobra.Command, []string) error {
			switch {
			case device == "":
				return tunnel.RunRelay(relay, control)
			case control != "":
				return tunnel.RunHidden(device, control)
			}
			return tunnel.Run(device)
		},
	}
	cmd.Flags().StringVar(&device, "device", "", "`name` of the device")
	cmd.Flags().Uint16Var(&relay, "relay", 0, "run a relay on this UDP `port` instead")
	cmd.Flags().StringVar(&control, "control", "", "`socket` at which the agent names the peers; a device then finds its paths through NAT")
	cmd.MarkFlagsOneRequired("device", "relay")
	return cmd
}
