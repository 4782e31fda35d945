package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	corev1 "k8s.io/api/core/v1"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/cmd/internal/ui"
	"github.com/drover-mesh/drover/state"
)

func (c *cli) rolloutCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "rollout", Short: "Follow, undo and restart the updates of workloads"}
	cmd.AddCommand(c.rolloutStatus(), c.rolloutHistory(), c.rolloutUndo(), c.rolloutRestart())
	for _, sub := range cmd.Commands() {
		c.addSelection(sub)
	}
	return cmd
}

// workloadsNamed returns the workloads that args and -l name. A kind alone stands for all its workloads in the namespace.
func (c *cli) workloadsNamed(ctx context.Context, client *api.Client, args []string) ([]*droverv1.ObjectRef, error) {
	queries, err := c.parseQueries(args)
	if err != nil {
		return nil, err
	}
	for _, q := range queries {
		if !state.ObjectKind(q.Kind).HasRevisions() {
			return nil, usageError{fmt.Errorf("a %s has no rollouts", q.Kind), "name a deployment, a statefulset or a daemonset"}
		}
	}
	return c.refsFor(ctx, client, queries, true)
}

func (c *cli) rolloutStatus() *cobra.Command {
	wait := waitFlags{enabled: true}
	watch := true
	cmd := &cobra.Command{
		Use:   "status KIND/NAME...",
		Short: "Wait until a workload's update is complete",
		Long: `Prints each step of an update, and returns when all pods are up to date and ready. It exits with 1 if a Deployment
passes its progressDeadlineSeconds, or after --timeout. Neither undoes the update.`,
		Example: "  drover rollout status deployment/web\n  drover rollout status sts db -n shop --timeout 2m",
		Args:    argCount(1, unlimited),
		RunE: c.query(func(ctx context.Context, client *api.Client, args []string) error {
			refs, err := c.workloadsNamed(ctx, client, args)
			if err != nil {
				return err
			}
			for i, ref := range refs { // to waitFor, a missing one is a Job that has deleted itself
				if refs[i], _, err = workloadStatus(ctx, client, ref); err != nil {
					return err
				}
			}
			if wait.out, wait.forever = c.out, wait.timeout == 0; watch {
				if err := c.waitFor(ctx, client, wait, refs); err != nil || !c.structured() {
					return err
				}
			}
			return c.printRollouts(ctx, client, refs)
		}),
	}
	cmd.Flags().BoolVarP(&watch, "watch", "w", true, "wait; with --watch=false, print the current state and return")
	cmd.Flags().DurationVar(&wait.timeout, "timeout", 0, "how long to wait (default: no limit)")
	return cmd
}

func workloadStatus(ctx context.Context, client *api.Client, ref *droverv1.ObjectRef) (*droverv1.ObjectRef, rollout, error) {
	l, err := listObjects(ctx, client, ref, false)
	if err != nil || len(l.items) == 0 {
		return nil, rollout{}, cmp.Or(err, error(api.Errorf(api.NotFound, "", "there is no %s", objectName(ref))))
	}
	return l.items[0].ref, rolloutOf(l.items[0].object, api.Pod{}), nil
}

func (c *cli) printRollouts(ctx context.Context, client *api.Client, refs []*droverv1.ObjectRef) error {
	type progress struct {
		Name     string `json:"name"`
		Status   string `json:"status"`
		Complete bool   `json:"complete"`
	}
	var all []progress
	for _, ref := range refs {
		_, r, err := workloadStatus(ctx, client, ref)
		if err != nil {
			return err
		}
		all = append(all, progress{objectName(ref), r.text, r.done})
	}
	return c.print(map[string]any{"rollouts": all}, func(w io.Writer) error {
		for _, s := range all {
			fmt.Fprintf(w, "%s: %s\n", s.Name, ui.Printable(s.Status, ' '))
		}
		return nil
	})
}

// revision is one of a workload's templates in JSON and YAML.
type revision struct {
	Workload    string                 `json:"workload"`
	Revision    int64                  `json:"revision"`
	Current     bool                   `json:"current"`
	ChangeCause string                 `json:"change_cause"`
	Template    corev1.PodTemplateSpec `json:"template"`
}

func revisionsOf(ctx context.Context, client *api.Client, ref *droverv1.ObjectRef) (all []revision, err error) {
	resp, err := client.ListRevisions(ctx, ref)
	for i, r := range resp.GetRevisions() {
		one := revision{Workload: objectName(resp.GetObject()), Revision: r.GetNumber(), Current: i == len(resp.GetRevisions())-1, ChangeCause: r.GetChangeCause()}
		if err := json.Unmarshal(r.GetTemplate(), &one.Template); err != nil {
			return nil, fmt.Errorf("reading revision %d: %w", r.GetNumber(), err)
		}
		all = append(all, one)
	}
	return all, err
}

func noRevision(ref *droverv1.ObjectRef, number int64) error {
	return api.Errorf(api.NotFound, "", "%s has no revision %d", objectName(ref), number).WithCure("see drover rollout history " + objectName(ref))
}

func (c *cli) rolloutHistory() *cobra.Command {
	var number int64
	cmd := &cobra.Command{
		Use:   "history KIND/NAME...",
		Short: "List a workload's revisions",
		Long: `Lists the pod templates that a workload has had, oldest first. It keeps revisionHistoryLimit earlier ones, by default 10.
CHANGE-CAUSE is the workload's annotation kubernetes.io/change-cause.`,
		Example: "  drover rollout history deployment/web\n  drover rollout history deployment/web --revision 2",
		Args:    argCount(1, unlimited),
		RunE: c.query(func(ctx context.Context, client *api.Client, args []string) error {
			refs, err := c.workloadsNamed(ctx, client, args)
			if err != nil {
				return err
			}
			var all []revision
			for _, ref := range refs {
				own, err := revisionsOf(ctx, client, ref)
				own = slices.DeleteFunc(own, func(r revision) bool { return number != 0 && r.Revision != number })
				if err != nil || len(own) == 0 {
					return cmp.Or(err, noRevision(ref, number))
				}
				all = append(all, own...)
			}
			return c.print(map[string]any{"revisions": all}, func(w io.Writer) error {
				if number != 0 && len(all) == 1 {
					return ui.Encode(w, "yaml", all[0].Template)
				}
				return revisionTable(w, all)
			})
		}),
	}
	cmd.Flags().Int64Var(&number, "revision", 0, "show the template of this `revision`")
	return cmd
}

func revisionTable(w io.Writer, all []revision) error {
	var rows [][]string
	for _, r := range all {
		var images []string
		for _, container := range r.Template.Spec.Containers {
			images = append(images, container.Image)
		}
		number := fmt.Sprint(r.Revision)
		if r.Current {
			number += " (current)"
		}
		rows = append(rows, []string{r.Workload, number, strings.Join(images, ","), r.ChangeCause})
	}
	return ui.Table(w, []string{"WORKLOAD", "REVISION", "IMAGES", "CHANGE-CAUSE"}, rows)
}

func (c *cli) rolloutUndo() *cobra.Command {
	var number int64
	var wait waitFlags
	cmd := &cobra.Command{
		Use:   "undo KIND/NAME...",
		Short: "Go back to a workload's earlier template",
		Long: `Gives a workload its previous pod template, or that of --to-revision, and updates its pods as usual. Its other fields,
its ConfigMaps and Secrets, and its volumes stay as they are. Correct your manifest too: the next apply replaces the template.`,
		Example: "  drover rollout undo deployment/web\n  drover rollout undo deployment/web --to-revision 2 --wait",
		Args:    argCount(1, unlimited),
		RunE: c.query(func(ctx context.Context, client *api.Client, args []string) error {
			refs, err := c.objectsNamed(ctx, client, args)
			if err != nil {
				return err
			}
			return c.changeEach(ctx, client, refs, wait, func(ref *droverv1.ObjectRef) (*droverv1.RolloutResponse, error) {
				return undoRollout(ctx, client, ref, number)
			})
		}),
	}
	cmd.Flags().Int64Var(&number, "to-revision", 0, "`revision` to go back to (default: the previous one)")
	wait.addTo(cmd)
	return printsNames(cmd, "")
}

func undoRollout(ctx context.Context, client *api.Client, ref *droverv1.ObjectRef, number int64) (*droverv1.RolloutResponse, error) {
	history, err := client.ListRevisions(ctx, ref)
	if err != nil {
		return nil, err
	}
	ref, all := history.GetObject(), history.GetRevisions()
	i := slices.IndexFunc(all, func(r *droverv1.Revision) bool { return r.GetNumber() == number })
	if number == 0 {
		i = len(all) - 2
	}
	switch {
	case i < 0 && number == 0:
		return nil, api.Errorf(api.FailedPrecondition, "", "%s has no earlier revision", objectName(ref)).WithCure("apply the manifest that you want")
	case i < 0:
		return nil, noRevision(ref, number)
	case i == len(all)-1:
		return &droverv1.RolloutResponse{Change: &droverv1.ObjectChange{Object: ref, Action: api.ObjectUnchanged}}, nil
	}
	return client.UndoRollout(ctx, ref, all[i].GetNumber())
}

func (c *cli) rolloutRestart() *cobra.Command {
	var wait waitFlags
	cmd := &cobra.Command{
		Use:   "restart KIND/NAME...",
		Short: "Replace a workload's pods, as an update does",
		Long: `Replaces the pods of a workload within the limits of its update strategy. The new ones read their ConfigMaps and Secrets
again. A kind without a name stands for all its workloads in the namespace.`,
		Example: "  drover rollout restart deployment/web --wait\n  drover rollout restart deployments -n shop",
		Args:    argCount(1, unlimited),
		RunE: c.query(func(ctx context.Context, client *api.Client, args []string) error {
			refs, err := c.workloadsNamed(ctx, client, args)
			if err != nil {
				return err
			}
			return c.changeEach(ctx, client, refs, wait, func(ref *droverv1.ObjectRef) (*droverv1.RolloutResponse, error) {
				return client.RestartRollout(ctx, ref)
			})
		}),
	}
	wait.addTo(cmd)
	return printsNames(cmd, "")
}
