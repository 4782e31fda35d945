package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/cmd/internal/ui"
)

func (c *cli) uninstallCommand() *cobra.Command {
	var force bool
	var timeout time.Duration
	cmd := &cobra.Command{
		Use:   "uninstall",
		Short: "Remove drover from this cluster and its nodes",
		Long: `Removes the cluster from the mesh, restores the configuration of containerd and the CNI on each node, and deletes
drover's files, devices and API objects. containerd restarts once. Data of PersistentVolumes is kept.

It first lists the pods and nodes that depend on drover, and refuses if there are any. If it fails or is interrupted,
run it again to resume.`,
		Example: "  kubectl drover uninstall --context west",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx, cancel := context.WithTimeout(cmd.Context(), timeout)
			defer cancel()
			in, err := c.installation(ctx, namespaceFlag(cmd))
			if err != nil {
				return err
			}
			notes, err := in.Uninstall(ctx, force)
			if err == nil {
				err = in.DeleteChart(ctx)
			}
			if err != nil {
				for _, note := range notes { // another attempt would not repeat them
					in.Progress(note)
				}
				if errors.Is(ctx.Err(), context.DeadlineExceeded) {
					return api.Errorf(api.Unavailable, "", "the uninstall did not end in %v: %w", timeout, err).WithCure("run it again to resume")
				}
				return err
			}
			result := struct {
				Cluster string   `json:"cluster"`
				Notes   []string `json:"notes"`
			}{in.Settings.Cluster.Name, append([]string{}, notes...)}
			return c.print(result, func(w io.Writer) error {
				for _, note := range notes {
					fmt.Fprintln(w, "note: "+ui.Printable(note, ' '))
				}
				_, err := fmt.Fprintf(w, "drover is removed from cluster %s.\n", result.Cluster)
				return err
			})
		},
	}
	cmd.Flags().BoolVar(&force, "force", false, "go on although something depends on drover; deletes all pods of the RuntimeClass")
	cmd.Flags().DurationVar(&timeout, "timeout", 15*time.Minute, "how long it may take")
	return cmd
}
