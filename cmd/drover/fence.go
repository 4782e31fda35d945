package main

import (
	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent/fence"
)

// fenceCommand runs the process that freezes pods when the node's lease expires. The agent starts it.
func (c *cli) fenceCommand() *cobra.Command {
	opts := fence.Options{Version: version}
	cmd := &cobra.Command{
		Use:     "fence",
		Short:   "Freeze pods when this node's lease expires (started by the agent)",
		Example: "  drover fence --dir /run/drover/fence",
		Hidden:  true,
		Args:    noArgs,
		RunE:    func(*cobra.Command, []string) error { return fence.Run(opts) },
	}
	cmd.Flags().StringVar(&opts.Dir, "dir", "", "`directory` for its socket")
	_ = cmd.MarkFlagRequired("dir") // fails only if the flag is undefined
	return cmd
}
