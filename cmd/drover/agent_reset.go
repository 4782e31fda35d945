package main

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/signal"
	"strings"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent"
	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/configs"
)

func (c *cli) agentReset() *cobra.Command {
	var config string
	var force bool
	cmd := &cobra.Command{
		Use:   "reset",
		Short: "Delete all pods and all agent state on this host",
		Long: `Stops all pods on this host and deletes everything that agents created on it: pod files, volumes, images, the local
copy of the mesh state, network devices, routes, mounts and cgroups.

Stop the agent first. Its configuration and identity are kept. The mesh still lists the node and its pods until
you run drover node rm on another node.`,
		Example: "  systemctl stop drover-agent\n  drover agent reset --force",
		Args:    noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := c.checkOutput(); err != nil {
				return err
			}
			const what = "resetting this host"
			settings, err := configs.Load(config)
			if errors.Is(err, fs.ErrNotExist) && !cmd.Flags().Changed("config") { // the host never had one, or it was removed
				settings, err = configs.Assumed(), nil
			}
			if err != nil {
				return err
			}
			log := settings.Log.Logger(os.Stderr)
			left, err := agent.Leftovers(settings, log)
			if err != nil {
				return api.Errorf(api.Internal, what, "%w", err)
			}
			if len(left) > 0 && !force {
				return api.Errorf(api.FailedPrecondition, what, "this would stop and delete the pods %s", strings.Join(left, ", ")).
					WithCure("start the agent and move them away with drover node drain, or pass --force")
			}
			ctx, stop := signal.NotifyContext(cmd.Context(), interrupts()...)
			defer stop()
			if err := agent.Reset(ctx, settings, log); err != nil {
				return api.Errorf(api.FailedPrecondition, what, "%w", err).WithCure("fix that, then run the command again to resume")
			}
			return c.print(map[string]any{"reset": true, "pods": left}, func(w io.Writer) error {
				_, err := fmt.Fprintf(w, "This host is reset; %d pods were deleted.\n", len(left))
				return err
			})
		},
	}
	cmd.Flags().StringVar(&config, "config", "/etc/drover/agent.yaml", "agent configuration `file`")
	cmd.Flags().BoolVar(&force, "force", false, "reset even if the host has pods")
	return cmd
}
