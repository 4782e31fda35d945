package main

import (
	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent/criu"
)

// smallPagesCommand execs a command with transparent huge pages disabled. The agent uses it for lazy restores.
func (c *cli) smallPagesCommand() *cobra.Command {
	return &cobra.Command{
		Use:                "small-pages COMMAND [ARG...]",
		Short:              "Run a command without transparent huge pages (used by the agent)",
		Example:            "  drover small-pages conmon --version",
		Hidden:             true,
		Args:               argCount(1, unlimited),
		DisableFlagParsing: true,
		RunE:               func(_ *cobra.Command, args []string) error { return criu.WithoutHugePages(args) },
	}
}
