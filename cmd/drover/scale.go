package main

import (
	"cmp"
	"context"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
)

func (c *cli) scaleCommand() *cobra.Command {
	var replicas int32
	var wait waitFlags
	cmd := &cobra.Command{
		Use:   "scale KIND/NAME... --replicas N",
		Short: "Set the number of pods of a Deployment or StatefulSet",
		Long: `Sets the number of pods of a Deployment or StatefulSet. A later drover apply keeps that number, unless the manifest sets
spec.replicas.`,
		Example: "  drover scale deployment/web --replicas 5\n  drover scale sts db --replicas 3 -n shop --wait",
		Args:    argCount(1, unlimited),
		RunE: c.query(func(ctx context.Context, client *api.Client, args []string) error {
			refs, err := c.objectsNamed(ctx, client, args)
			if err != nil {
				return err
			}
			return c.changeEach(ctx, client, refs, wait, func(ref *droverv1.ObjectRef) (*droverv1.RolloutResponse, error) {
				resp, err := client.ScaleObject(ctx, &droverv1.ScaleObjectRequest{Object: ref, Replicas: replicas})
				return &droverv1.RolloutResponse{Change: resp.GetChange()}, err
			})
		}),
	}
	cmd.Flags().Int32Var(&replicas, "replicas", 0, "`number` of pods")
	_ = cmd.MarkFlagRequired("replicas") // fails only if the flag is undefined
	wait.addTo(cmd)
	c.addSelection(cmd)
	return printsNames(cmd, "")
}

// changeEach changes objects one by one, and prints what it has changed even if one fails.
func (c *cli) changeEach(ctx context.Context, client *api.Client, refs []*droverv1.ObjectRef, wait waitFlags,
	change func(*droverv1.ObjectRef) (*droverv1.RolloutResponse, error),
) error {
	var changes []*droverv1.ObjectChange
	var notices []string
	for i, ref := range refs {
		resp, err := change(ref)
		if err != nil && i == 0 {
			return err
		} else if err != nil {
			return cmp.Or(c.printChanges(changes, notices, ""), err)
		}
		changes, notices, refs[i] = append(changes, resp.GetChange()), append(notices, resp.GetNotices()...), resp.GetChange().GetObject()
	}
	if err := c.printChanges(changes, notices, ""); err != nil {
		return err
	}
	return c.waitFor(ctx, client, wait, refs)
}
