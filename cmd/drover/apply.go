package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/cmd/internal/ui"
	"github.com/drover-mesh/drover/internal/resource"
	"github.com/drover-mesh/drover/state"
)

func (c *cli) applyCommand() *cobra.Command {
	var input manifestFlags
	var dryRun string
	var wait waitFlags
	var prune pruneFlags
	cmd := &cobra.Command{
		Use:   "apply -f FILE|DIR|-",
		Short: "Create or update objects from Kubernetes manifests",
		Long: `Stores pods, workloads, ConfigMaps, Secrets and claims in the mesh, which then starts or replaces pods to match. The whole
input is checked before anything changes. Applying the same input again changes nothing.

A pod whose spec has changed is replaced. It keeps its name, address and named volumes.

--prune then deletes the objects that match -l and are not in the input, in the input's namespaces. It spares claims,
Namespaces, and what drover create or drover pod run has made. See what it would delete with --dry-run.`,
		Example: "  drover apply -f shop.yaml --wait\n  drover apply -R -f manifests/ --dry-run\n  drover apply -f shop/ --prune -l app=shop\n  helm template shop ./chart | drover apply -n shop -f -",
		Args: func(cmd *cobra.Command, args []string) error {
			return cmp.Or(checkDryRun(dryRun), prune.check(c.selector), input.required(cmd, args))
		},
		RunE: c.query(func(ctx context.Context, client *api.Client, _ []string) error {
			set, req, err := c.readManifests(input)
			if err != nil {
				return err
			}
			if dryRun == "client" && !prune.enabled {
				resp := &droverv1.ApplyObjectsResponse{Notices: set.Notices}
				for _, ref := range refsOf(set) {
					resp.Changes = append(resp.Changes, &droverv1.ObjectChange{Object: ref, Action: "valid"})
				}
				return c.printChanges(resp.GetChanges(), resp.GetNotices(), " (dry run)")
			}
			req.DryRun = dryRun != "none"
			obsolete, err := c.obsolete(ctx, client, prune, set) // first, so that a mistake in -l changes nothing
			if err != nil {
				return err
			}
			resp, err := client.ApplyObjects(ctx, req)
			if err != nil {
				return err
			}
			pruned, failed := pruneObjects(ctx, client, obsolete, req.GetDryRun())
			if resp.Changes = append(resp.Changes, pruned...); req.GetDryRun() {
				return c.printChanges(resp.GetChanges(), resp.GetNotices(), " (dry run)")
			}
			if err := cmp.Or(c.printChanges(resp.GetChanges(), resp.GetNotices(), ""), failed); err != nil {
				return err
			}
			return c.waitFor(ctx, client, wait, refsOf(set))
		}),
	}
	input.addTo(cmd)
	wait.addTo(cmd)
	c.addNamespaceFlag(cmd)
	c.addPruneFlags(cmd, &prune)
	addDryRunFlag(cmd, &dryRun)
	return printsNames(cmd, "")
}

func addDryRunFlag(cmd *cobra.Command, mode *string) {
	cmd.Flags().StringVar(mode, "dry-run", "none", "change nothing; the `mode` client needs no mesh, and server also checks against the mesh")
	cmd.Flag("dry-run").NoOptDefVal = "client"
}

func checkDryRun(mode string) error {
	if !slices.Contains([]string{"none", "client", "server"}, mode) {
		return fmt.Errorf("--dry-run must be none, client or server, not %q", mode)
	}
	return nil
}

func (c *cli) diffCommand() *cobra.Command {
	var input manifestFlags
	cmd := &cobra.Command{
		Use:   "diff -f FILE|DIR|-",
		Short: "Show what drover apply would change",
		Long: `Prints a unified diff between the objects in the mesh and the manifests. The values of Secrets are masked.

Exits with 0 if nothing would change, with 1 if something would, and with a higher code on an error.`,
		Example: "  drover diff -f shop.yaml",
		Args:    input.required,
		RunE: c.query(func(ctx context.Context, client *api.Client, _ []string) error {
			differs, err := c.diff(ctx, client, input)
			switch {
			case err != nil && exitCode(err) == exitFailure: // that code means "differs" here
				c.report(err)
				return exitStatus(exitUsage)
			case err == nil && differs:
				return exitStatus(1)
			}
			return err
		}),
	}
	input.addTo(cmd)
	c.addNamespaceFlag(cmd)
	return cmd
}

func (c *cli) diff(ctx context.Context, client *api.Client, input manifestFlags) (differs bool, err error) {
	_, req, err := c.readManifests(input)
	if err != nil {
		return false, err
	}
	req.DryRun = true
	resp, err := client.ApplyObjects(ctx, req)
	if err != nil {
		return false, err
	}
	var text strings.Builder
	for _, change := range resp.GetChanges() {
		differs = differs || change.GetAction() != api.ObjectUnchanged
		text.WriteString(change.GetDiff())
	}
	return differs, c.print(ui.Message(resp), func(w io.Writer) error {
		_, err := io.WriteString(w, ui.Printable(text.String(), '\n'))
		return err
	})
}

// printChanges prints a line for each change, and the notices on stderr. apply, delete and scale share its structured form.
func (c *cli) printChanges(changes []*droverv1.ObjectChange, notices []string, suffix string) error {
	return c.print(ui.Message(&droverv1.ApplyObjectsResponse{Changes: changes, Notices: notices}), func(w io.Writer) error {
		for _, notice := range notices {
			c.warnf("%s", notice)
		}
		for _, change := range changes {
			line := objectName(change.GetObject())
			if c.output != namesFormat {
				line += " " + change.GetAction() + suffix
			}
			if _, err := fmt.Fprintln(w, line); err != nil {
				return err
			}
		}
		return nil
	})
}

// objectName returns "deployment/web", or "deployment/web.shop" in the namespace shop.
func objectName(ref *droverv1.ObjectRef) string {
	if !resource.Namespaced(ref.GetKind()) {
		return ui.Printable(strings.ToLower(ref.GetKind())+"/"+ref.GetName(), ' ')
	}
	return ui.Printable(strings.ToLower(ref.GetKind())+"/"+state.QualifiedName(ref.GetNamespace(), ref.GetName()), ' ')
}
