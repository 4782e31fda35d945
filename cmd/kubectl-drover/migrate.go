package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/api/kube/v1alpha1"
)

// How long the cluster keeps the Migrations that this command creates, in seconds after they finish.
const (
	moveTTL   int32 = 24 * 60 * 60
	dryRunTTL int32 = 10 * 60
)

// createTimeout limits the request that creates a Migration, which Ctrl-C does not interrupt.
const createTimeout = 15 * time.Second

func (c *cli) migrateCommand() *cobra.Command {
	var spec v1alpha1.MigrationSpec
	var selector string
	var budget time.Duration
	var wait bool
	cmd := &cobra.Command{
		Use:     "migrate POD | -l SELECTOR",
		Aliases: []string{"move"},
		Short:   "Live-migrate pods to another node or cluster",
		Long: `Creates a Migration and shows its progress. Without a target, the pod moves to any other node of its cluster.

First, both nodes check that the move is possible. If it is not, drover lists every obstacle and its fix, and exits
with code 6. --dry-run runs only these checks, and estimates the duration and the downtime.

With --together, the selected pods are copied at once and switch over together. If one of them fails, all stay.

A move that fails is rolled back: the pod keeps running on its old node, and the exit code is 5. Ctrl-C deletes the
Migration and waits for the rollback, unless the move is past its point of no return; then it finishes. A second
Ctrl-C exits at once, and the agents complete the rollback.`,
		Example: `  kubectl drover migrate web-0 --to-cluster west
  kubectl drover migrate web-0 --to-node node-2 --dry-run
  kubectl drover migrate -l app=web --node-selector topology.kubernetes.io/zone=b
  kubectl drover migrate -l app=shop --together --to-cluster west`,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) > 1 || (len(args) == 1) == (selector != "") {
				return errors.New("name one pod, or select pods with -l")
			}
			if spec.Together && selector == "" {
				return errors.New("--together needs pods that are selected with -l")
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if len(args) == 1 {
				spec.Pod = strings.TrimPrefix(args[0], "pod/")
			} else if spec.Selector, err = metav1.ParseToLabelSelector(selector); err != nil {
				return api.Errorf(api.InvalidArgument, "reading --selector", "%w", err).WithCure("use key=value, key in (a,b), key notin (a,b), key or !key")
			}
			if cmd.Flags().Changed("downtime-budget") {
				spec.DowntimeBudget = &metav1.Duration{Duration: budget}
			}
			return c.migrate(cmd.Context(), spec, wait)
		},
	}
	flags := cmd.Flags()
	flags.StringVarP(&selector, "selector", "l", "", "move all pods that match this label `selector`, a few at a time")
	flags.BoolVar(&spec.Together, "together", false, "move the selected pods as one group, with one cutover")
	flags.StringVar(&spec.Target.Cluster, "to-cluster", "", "`name` of the target cluster in the mesh (default: the pod's own)")
	flags.StringVar(&spec.Target.Node, "to-node", "", "`name` of the target node")
	flags.StringToStringVar(&spec.Target.NodeSelector, "node-selector", nil, "`labels` that the target node must have, as key=value,...")
	flags.StringVar(&spec.Mode, "mode", "", "migration `mode`: stop-copy, pre-copy, post-copy or hybrid (default: the pod's annotation, or pre-copy)")
	flags.DurationVar(&budget, "downtime-budget", 0, "target `duration` of the final memory transfer, while the pod is paused (default: the pod's annotation, or 100ms)")
	flags.StringVar(&spec.Handover, "handover", "", "`order` of the hand-over: early resumes the pod without waiting for the mesh's servers, committed waits for them, auto is early if they are far away (default: the pod's annotation, or auto)")
	flags.BoolVar(&spec.DryRun, "dry-run", false, "only check the move and estimate its cost")
	flags.BoolVar(&wait, "wait", true, "follow the move until it ends")
	cmd.MarkFlagsMutuallyExclusive("to-node", "node-selector")
	return cmd
}

func (c *cli) migrate(ctx context.Context, spec v1alpha1.MigrationSpec, wait bool) error {
	cluster, namespace, err := c.namespaced()
	if err != nil {
		return err
	}
	spec.TTLSecondsAfterFinished = new(moveTTL)
	if spec.DryRun {
		spec.TTLSecondsAfterFinished = new(dryRunTTL)
	}
	m := &v1alpha1.Migration{ObjectMeta: metav1.ObjectMeta{Namespace: namespace, GenerateName: "pods-"}, Spec: spec}
	if spec.Pod != "" {
		m.GenerateName = strings.TrimRight(spec.Pod[:min(len(spec.Pod), 50)], ".") + "-"
	}
	// An interrupted request could create a Migration that nobody cancels.
	creating, done := context.WithTimeout(context.WithoutCancel(ctx), createTimeout)
	defer done()
	// A cluster with an older definition would otherwise drop the fields that it does not know.
	if err := cluster.Create(creating, m, client.FieldValidation(metav1.FieldValidationStrict)); err != nil {
		return requestError("moving "+subject(m), err)
	}
	if !wait {
		return c.print(typed(m), func(w io.Writer) error {
			_, err := fmt.Fprintf(w, "Migration %s created. Follow it with: kubectl drover status -n %s %[1]s --watch\n", m.Name, namespace)
			return err
		})
	}

	f := c.follower(cluster, m)
	if err = f.follow(ctx); ctx.Err() != nil && err != nil {
		fmt.Fprintln(c.err, "drover: cancelling; press Ctrl-C again to exit without waiting")
		ctx, stop := c.untilInterrupt(context.WithoutCancel(ctx))
		defer stop()
		if err = f.cancel(ctx); ctx.Err() != nil && err != nil {
			fmt.Fprintf(c.err, "drover: stopped waiting; kubectl get pods -n %s -o wide shows where the pods run\n", namespace)
			return errInterrupted
		}
	}
	if err != nil {
		return err
	}
	return c.report(f.last)
}

// report prints the result of a finished Migration, and returns its error.
func (c *cli) report(m *v1alpha1.Migration) error {
	if err := c.print(typed(m), func(w io.Writer) error { return writeResult(w, m) }); err != nil {
		return err
	}
	return outcome(m)
}

// typed restores the kind and API version, which the client clears.
func typed(m *v1alpha1.Migration) *v1alpha1.Migration {
	m.SetGroupVersionKind(v1alpha1.GroupVersion().WithKind(v1alpha1.Kind))
	m.ManagedFields = nil
	return m
}

// subject names the pods of a Migration.
func subject(m *v1alpha1.Migration) string {
	if m.Spec.Selector != nil {
		return metav1.FormatLabelSelector(m.Spec.Selector)
	}
	return m.Spec.Pod
}

// getMigration returns the Migration of that name in the selected namespace.
func (c *cli) getMigration(ctx context.Context, name string) (client.WithWatch, *v1alpha1.Migration, error) {
	cluster, namespace, err := c.namespaced()
	if err != nil {
		return nil, nil, err
	}
	m := &v1alpha1.Migration{}
	if err := cluster.Get(ctx, client.ObjectKey{Namespace: namespace, Name: name}, m); err != nil {
		e := api.AsError(requestError("reading Migration "+name, err))
		if e.Code == api.NotFound {
			e.Why, e.Cure = "there is none in namespace "+namespace, "kubectl drover status --all-namespaces lists them"
		}
		return nil, nil, e
	}
	return cluster, m, nil
}
