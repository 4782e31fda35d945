package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
)

// nodeTaints is the output of node taint.
type nodeTaints struct {
	Name   string   `json:"name"`
	Taints []string `json:"taints"`
}

func (c *cli) nodeTaint() *cobra.Command {
	var overwrite bool
	cmd := &cobra.Command{
		Use:   "taint NODE KEY[=VALUE]:EFFECT... KEY[:EFFECT]-...",
		Short: "Set or remove node taints",
		Long: `Keeps pods without a matching toleration off a node. A trailing - removes a taint.

EFFECT is NoSchedule or PreferNoSchedule. The node's pods stay: drain it to move them.`,
		Example: "  drover node taint fra dedicated=db:NoSchedule\n  drover node taint fra dedicated-",
		Args:    argCount(2, unlimited),
		RunE: c.query(func(ctx context.Context, client *api.Client, args []string) error {
			req := &droverv1.TaintNodeRequest{Name: args[0], Overwrite: overwrite}
			for _, arg := range args[1:] {
				switch taint, remove := strings.CutSuffix(arg, "-"); {
				case remove:
					req.Remove = append(req.Remove, taint)
				case strings.Contains(taint, ":"):
					req.Set = append(req.Set, taint)
				default:
					return api.Errorf(api.InvalidArgument, "tainting node "+args[0], "%q has no effect", arg).
						WithCure("add :NoSchedule or :PreferNoSchedule, or - to remove the taint")
				}
			}
			resp, err := client.TaintNode(ctx, req)
			if err != nil {
				return err
			}
			now := nodeTaints{Name: args[0], Taints: append([]string{}, resp.GetTaints()...)}
			return c.print(now, func(w io.Writer) error {
				_, err := fmt.Fprintf(w, "Taints of %s: %s\n", now.Name, cmp.Or(strings.Join(now.Taints, ", "), "none"))
				return err
			})
		}),
	}
	cmd.Flags().BoolVar(&overwrite, "overwrite", false, "allow changing the value of an existing taint")
	return cmd
}
