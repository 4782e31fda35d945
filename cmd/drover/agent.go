package main

import (
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent"
	"github.com/drover-mesh/drover/cmd/internal/daemon"
	"github.com/drover-mesh/drover/configs"
)

// agentCommand runs an agent in the foreground.
func (c *cli) agentCommand() *cobra.Command {
	var config string
	cmd := &cobra.Command{
		Use:   "agent",
		Short: "Run this host's agent in the foreground",
		Long: `Runs this host's agent in the foreground until SIGTERM or SIGINT.

Pods keep running when the agent stops, crashes or is upgraded. The next agent takes them over.`,
		Example: "  drover agent\n  drover agent --config /etc/drover/agent.yaml",
		Args:    noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := daemon.Prepare(cmd.Context()); err != nil {
				return err
			}
			settings, err := configs.Load(config)
			if err != nil {
				return err
			}
			ctx, stop := signal.NotifyContext(cmd.Context(), syscall.SIGTERM, os.Interrupt)
			defer stop()
			log := settings.Log.Logger(os.Stderr)
			daemon.RedirectStandardLog(log)
			return agent.Run(ctx, settings, version, log)
		},
	}
	cmd.Flags().StringVar(&config, "config", "/etc/drover/agent.yaml", "configuration `file`")
	cmd.AddCommand(c.agentReset())
	return cmd
}
