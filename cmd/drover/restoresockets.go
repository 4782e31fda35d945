package main

import (
	"os"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent"
)

// restoreSocketsCommand recreates the unix sockets between a pod's containers. The agent runs it during a restore.
func (c *cli) restoreSocketsCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "restore-sockets",
		Short:   "Recreate the unix sockets between a pod's containers (used by the agent)",
		Example: "  drover restore-sockets",
		Hidden:  true,
		Args:    argCount(0, 0),
		RunE:    func(*cobra.Command, []string) error { return agent.RestoreSockets(os.Stdin, os.Stdout) },
	}
}
