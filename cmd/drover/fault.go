package main

import (
	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent"
)

// faultCommand runs the process that holds one fault of a drill. The agent starts it.
func (c *cli) faultCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "fault ROLE FILE",
		Short:   "Inject one fault of a drill, and end it (started by the agent)",
		Example: "  drover fault worker /run/drover/faults/d1+f1.json",
		Hidden:  true,
		Args:    argCount(2, 2),
		RunE:    func(_ *cobra.Command, args []string) error { return agent.Fault(args[0], args[1]) },
	}
}
