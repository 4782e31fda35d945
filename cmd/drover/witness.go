package main

import (
	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent"
)

// witnessCommand runs the process that samples a drill's pod. The agent starts it.
func (c *cli) witnessCommand() *cobra.Command {
	var dir string
	cmd := &cobra.Command{
		Use:     "witness",
		Short:   "Record when a drill's pod runs on this node (started by the agent)",
		Example: "  drover witness --dir /run/drover/witness",
		Hidden:  true,
		Args:    noArgs,
		RunE:    func(*cobra.Command, []string) error { return agent.Witness(dir) },
	}
	cmd.Flags().StringVar(&dir, "dir", "", "`directory` for its files")
	_ = cmd.MarkFlagRequired("dir") // fails only if the flag is undefined
	return cmd
}
