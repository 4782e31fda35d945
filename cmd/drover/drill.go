package main

import "github.com/spf13/cobra"

func (c *cli) drillCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "drill", Short: "Test how a pod survives faults"}
	cmd.AddCommand(c.drillRun(), c.drillList(), c.drillShow(), c.drillHalt())
	return cmd
}
