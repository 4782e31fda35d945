package main

import (
	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent"
)

// resolverCommand runs the node's DNS server. The agent starts it.
func (c *cli) resolverCommand() *cobra.Command {
	var lock string
	cmd := &cobra.Command{
		Use:     "resolver",
		Short:   "Answer DNS queries for this node and its pods (started by the agent)",
		Example: "  drover resolver --lock /run/drover/dns.lock",
		Hidden:  true,
		Args:    noArgs,
		RunE:    func(cmd *cobra.Command, _ []string) error { return agent.Resolver(cmd.Context(), lock) },
	}
	cmd.Flags().StringVar(&lock, "lock", "", "`file` that the node's current resolver keeps locked")
	_ = cmd.MarkFlagRequired("lock") // fails only if the flag is undefined
	return cmd
}
