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
pod, or for a manifest that is not started yet. The score is the percentage of the node that would remain free. Measured
terms lower it: the distance to the pod's peers and clients, the node's real use, and the cost of the move.

This uses only what the mesh has recorded and measured. drover migrate --dry-run checks the nodes themselves.`,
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
				if manifest, err = c.readManifest(ctx, client, file); err != nil {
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
	cmd.Flags().StringVar(&to, "to", "", "consider only this `SITE|NODE`")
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
	var rows, terms [][]string
	for _, n := range x.Nodes {
		fits, score := "no", ""
		if n.Fits {
			fits, score = "yes", fmt.Sprint(n.Score)
		}
		rows = append(rows, []string{n.Node, n.Site, fits, score, strings.Join(n.Reasons, "; ")})
		terms = append(terms, termRows(n)...)
	}
	if err := ui.Table(w, []string{"NODE", "SITE", "FITS", "SCORE", "WHY"}, rows); err != nil || len(terms) == 0 {
		return err
	}
	fmt.Fprintln(w)
	return ui.Table(w, []string{"NODE", "TERM", "POINTS", "MEASURED"}, terms)
}

// termRows returns a row for each term of a node, and one for their sum with the score.
func termRows(n api.Candidate) (rows [][]string) {
	if len(n.Terms) == 0 {
		return nil
	}
	total := float64(n.Score)
	for _, t := range n.Terms {
		total += t.Points
		rows = append(rows, []string{n.Node, t.Name, fmt.Sprintf("%.0f", t.Points), t.Detail})
	}
	return append(rows, []string{n.Node, "total", fmt.Sprintf("%.0f", total), fmt.Sprintf("with the score of %d", n.Score)})
}
