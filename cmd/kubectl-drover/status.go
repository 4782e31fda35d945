package main

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"k8s.io/apimachinery/pkg/util/resourceversion"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/drover-mesh/drover/agent/api/kube/v1alpha1"
	"github.com/drover-mesh/drover/cmd/internal/ui"
)

func (c *cli) statusCommand() *cobra.Command {
	var all, follow bool
	cmd := &cobra.Command{
		Use:     "status [MIGRATION]",
		Short:   "List Migrations, or show one",
		Example: "  kubectl drover status\n  kubectl drover status web-0-x7k2p --watch",
		Args: func(cmd *cobra.Command, args []string) error {
			if follow && len(args) == 0 || all && len(args) > 0 {
				return errors.New("--watch needs the name of a Migration, and --all-namespaces takes none")
			}
			return cobra.MaximumNArgs(1)(cmd, args)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return c.listMigrations(cmd.Context(), all)
			}
			cluster, m, err := c.getMigration(cmd.Context(), args[0])
			if err != nil {
				return err
			}
			if !follow {
				return c.print(typed(m), func(w io.Writer) error { return describeMigration(w, m) })
			}
			f := c.follower(cluster, m)
			if err := f.follow(cmd.Context()); err != nil {
				return err
			}
			return c.report(f.last)
		},
	}
	cmd.Flags().BoolVarP(&all, "all-namespaces", "A", false, "list the Migrations of all namespaces")
	cmd.Flags().BoolVarP(&follow, "watch", "w", false, "follow the move and exit as migrate does; Ctrl-C does not cancel it")
	return cmd
}

func (c *cli) listMigrations(ctx context.Context, all bool) error {
	cluster, namespace, err := c.namespaced()
	if err != nil {
		return err
	}
	first := 1 // the first column that is shown
	if all {
		namespace, first = "", 0
	}
	var list v1alpha1.MigrationList
	if err := cluster.List(ctx, &list, client.InNamespace(namespace)); err != nil {
		return requestError("listing Migrations", err)
	}
	slices.SortStableFunc(list.Items, func(a, b v1alpha1.Migration) int {
		// Creation times are whole seconds, and names are random. Within a second, the last change decides.
		changed, _ := resourceversion.CompareResourceVersion(a.ResourceVersion, b.ResourceVersion) // 0 if they are not numbers
		return cmp.Or(a.CreationTimestamp.Compare(b.CreationTimestamp.Time), changed)
	})
	headings := []string{"NAMESPACE", "NAME", "POD", "FROM", "TO", "PHASE", "STEP", "DOWNTIME", "AGE", "MESSAGE"}
	end := len(headings)
	if c.output != "wide" {
		end--
	}
	var rows [][]string
	for i := range list.Items {
		m := typed(&list.Items[i])
		s := m.Status
		rows = append(rows, []string{
			m.Namespace, m.Name, subject(m), s.Source.String(), target(m), phase(m), s.Step, downtime(s.Cost),
			ui.Age(time.Now(), m.CreationTimestamp.Time), s.Message,
		}[first:end])
	}
	list.SetGroupVersionKind(v1alpha1.GroupVersion().WithKind(v1alpha1.Kind + "List"))
	return c.print(list, func(w io.Writer) error { return ui.Table(w, headings[first:end], rows) })
}

func describeMigration(w io.Writer, m *v1alpha1.Migration) error {
	s := m.Status
	err := ui.Fields(w,
		[2]string{"Name", m.Name}, [2]string{"Pod", subject(m)}, [2]string{"From", s.Source.String()}, [2]string{"To", target(m)},
		[2]string{"Target pod", s.TargetPod}, [2]string{"Mode", s.Mode}, [2]string{"Phase", phase(m)}, [2]string{"Step", s.Step},
		[2]string{"Message", s.Message}, [2]string{"Fix", s.Fix}, [2]string{"Sent", describeCost(s.Cost)}, [2]string{"Estimate", describeCost(s.Estimate)},
	)
	p := newProgress(ui.Screen{Out: w})
	p.first("target", s.Target.String()) // shown above
	p.show(m)
	ui.WriteRefusals(w, refusals(s))
	return err
}

// target returns the node that was chosen, or else what the spec asks for.
func target(m *v1alpha1.Migration) string {
	return cmp.Or(m.Status.Target, v1alpha1.Place{Cluster: m.Spec.Target.Cluster, Node: m.Spec.Target.Node}).String()
}

func phase(m *v1alpha1.Migration) string {
	words := []string{string(cmp.Or(m.Status.Phase, v1alpha1.Pending))}
	if m.DeletionTimestamp != nil && !m.Status.Phase.Finished() {
		words = append(words, "cancelling")
	}
	if m.Spec.DryRun {
		words = append(words, "dry run")
	}
	return strings.Join(words, ", ")
}
