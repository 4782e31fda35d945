package main

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/cmd/internal/ui"
)

func (c *cli) podExplain() *cobra.Command {
	var file, to string
	cmd := &cobra.Command{
		Use:   "explain POD | -f FILE|-",
		Short: "Show which nodes a pod fits on, and why",
		Long: `Shows for each node whether a pod fits and why, and which node the scheduler would choose. It works for a running
pod, or for a manifest that is not started yet. The score is the percentage of the node that would remain free.

This uses only the state that the mesh has recorded. drover migrate --dry-run checks the nodes themselves.`,
		Example: "  drover pod explain redis\n  drover pod explain redis --to fra\n  drover pod explain -f redis.yaml",
		Args:    argCount(0, 1),
		RunE: c.query(func(ctx context.Context, client *api.Client, args []string) error {
			var name string
			var manifest []byte
			switch {
			case len(args) == 1 && file == "":
				name = args[0]
				if p, err := client.GetPod(ctx, name); err == nil && p.Node == "" { // the scheduler treats a waiting pod as a new one
					name, manifest = "", p.Manifest
				}
			case len(args) == 0 && file != "":
				var err error
				if manifest, err = c.readManifest(file); err != nil {
					return err
				}
			default:
				return &api.Error{Code: api.InvalidArgument, Why: "give either a pod name or -f with a manifest"}
			}
			x, err := client.Explain(ctx, name, manifest, to)
			if err != nil {
				return err
			}
			return c.print(x, func(w io.Writer) error { return explain(w, x) })
		}),
	}
	cmd.Flags().StringVarP(&file, "file", "f", "", "manifest `file` of a new pod; - reads stdin")
	cmd.Flags().StringVar(&to, "to", "", "consider only the site or node with this `name`")
	return cmd
}

func explain(w io.Writer, x api.Explanation) error {
	switch {
	case x.Node == "" && x.Target == "":
		fmt.Fprintf(w, "%s fits on no node.\n\n", x.Pod)
	case x.Node == "":
		fmt.Fprintf(w, "%s would be started on %s.\n\n", x.Pod, x.Target)
	case x.Target == "":
		fmt.Fprintf(w, "%s is on %s, and fits on no other node.\n\n", x.Pod, x.Node)
	default:
		fmt.Fprintf(w, "%s is on %s. If it had to leave, it would go to %s.\n\n", x.Pod, x.Node, x.Target)
	}
	if x.Lost != "" && x.Node != "" { // an older agent also sets it for a manifest
		fmt.Fprintf(w, "%s is not responding: %s.\n\n", x.Node, x.Lost)
	}
	var rows [][]string
	for _, n := range x.Nodes {
		fits, score := "no", ""
		if n.Fits {
			fits, score = "yes", fmt.Sprint(n.Score)
		}
		rows = append(rows, []string{n.Node, n.Site, fits, score, strings.Join(n.Reasons, "; ")})
	}
	return ui.Table(w, []string{"NODE", "SITE", "FITS", "SCORE", "WHY"}, rows)
}
