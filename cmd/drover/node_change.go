package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/cmd/internal/ui"
)

func (c *cli) nodeLabel() *cobra.Command {
	var overwrite bool
	cmd := &cobra.Command{
		Use:   "label NODE KEY=VALUE... KEY-...",
		Short: "Set or remove node labels",
		Long: `Sets labels for pods to select with nodeSelector. KEY- removes a label.

These labels override the ones in the node's configuration file. Removing an override restores the file's value.`,
		Example: "  drover node label fra disk=ssd rack=r1\n  drover node label fra disk=nvme --overwrite\n  drover node label fra rack-",
		Args:    argCount(2, unlimited),
		RunE: c.query(func(ctx context.Context, client *api.Client, args []string) error {
			change := api.LabelChange{Set: map[string]string{}, Overwrite: overwrite}
			for _, arg := range args[1:] {
				key, value, set := strings.Cut(arg, "=")
				switch {
				case set:
					change.Set[key] = value
				case strings.HasSuffix(arg, "-"):
					change.Remove = append(change.Remove, strings.TrimSuffix(arg, "-"))
				default:
					return api.Errorf(api.InvalidArgument, "labelling node "+args[0], "%q is neither KEY=VALUE nor KEY-", arg)
				}
			}
			node, err := client.LabelNode(ctx, args[0], change)
			if err != nil {
				return err
			}
			return c.print(node, func(w io.Writer) error {
				_, err := fmt.Fprintf(w, "%s has the labels %s\n", node.Name, strings.Join(labelList(node.Labels), ", "))
				return err
			})
		}),
	}
	cmd.Flags().BoolVar(&overwrite, "overwrite", false, "allow changing an existing label")
	return cmd
}

func (c *cli) nodeCordon(cordon bool) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "cordon NODE",
		Short:   "Stop scheduling pods onto a node; its pods stay",
		Example: "  drover node cordon fra",
		Args:    argCount(1, 1),
	}
	done := "is cordoned: no pod will be started on it or moved to it"
	if !cordon {
		cmd.Use, cmd.Short, cmd.Example = "uncordon NODE", "Allow scheduling pods onto a node again", "  drover node uncordon fra"
		done = "is uncordoned"
	}
	cmd.RunE = c.query(func(ctx context.Context, client *api.Client, args []string) error {
		node, err := client.CordonNode(ctx, args[0], cordon)
		if err != nil {
			return err
		}
		return c.print(node, func(w io.Writer) error {
			_, err := fmt.Fprintln(w, node.Name, done)
			return err
		})
	})
	return cmd
}

func (c *cli) nodeRemove() *cobra.Command {
	var o api.RemoveNodeOptions
	cmd := &cobra.Command{
		Use:   "rm NODE",
		Short: "Remove a node from the mesh",
		Long: `Removes a node from the mesh and revokes its certificates. To come back, the host must join again.

Drain the node first: a node that has pods is not removed. A node whose agent is alive needs --force.

If the host is lost, --delete-pods deletes its pods and volumes. A volume with a standby continues from that, and with
--use-standbys so does a pod. A pod that was moving there continues on its source. The host must stay off until it is reset:
it would run its pods without the mesh, while the mesh reuses their names and addresses.`,
		Example: "  drover node drain fra && drover node rm fra --force\n  drover node rm fra --delete-pods    # the host is lost for good",
		Args:    argCount(1, 1),
		RunE: c.query(func(ctx context.Context, client *api.Client, args []string) error {
			if o.UseStandbys && !o.DeletePods {
				return usageError{err: errors.New("--use-standbys needs --delete-pods"), hint: "that deletes the pods and volumes without a standby"}
			}
			lost, err := client.RemoveNode(ctx, args[0], o)
			if err != nil {
				return err
			}
			if len(lost.Pods)+len(lost.SavedPods)+len(lost.ReturnedPods) > 0 {
				c.warnf("keep %s off, or off the network, until you have run drover agent reset --force there: it would start its pods again", lost.Node)
			}
			return c.print(lost, func(w io.Writer) error {
				fmt.Fprintf(w, "%s is removed from the mesh\n", lost.Node)
				return ui.Fields(w, [2]string{"lost pods", strings.Join(lost.Pods, ", ")}, [2]string{"lost volumes", strings.Join(lost.Volumes, ", ")},
					[2]string{"pods from standbys", strings.Join(lost.SavedPods, ", ")}, [2]string{"volumes from standbys", strings.Join(lost.SavedVolumes, ", ")},
					[2]string{"pods back on their sources", strings.Join(lost.ReturnedPods, ", ")})
			})
		}),
	}
	cmd.Flags().BoolVar(&o.Force, "force", false, "remove it even if its agent is alive")
	cmd.Flags().BoolVar(&o.DeletePods, "delete-pods", false, "delete the pods and volumes of a lost host")
	cmd.Flags().BoolVar(&o.UseStandbys, "use-standbys", false, "with --delete-pods, resume the pods that have a standby")
	return cmd
}
