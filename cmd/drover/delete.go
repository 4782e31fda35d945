package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/internal/resource"
	"github.com/drover-mesh/drover/state"
)

// addDelete adds the forms of delete for pods and objects, and delete -f.
func (c *cli) addDelete(remove *cobra.Command) {
	var input manifestFlags
	var ignoreMissing, all bool
	removePod := c.takingPod(c.podRemove())
	kinds := slices.DeleteFunc(resource.Kinds(), func(k resource.Kind) bool { return k.Name == resource.Node })
	c.addKinds(remove, kinds, "Delete %s", func(cmd *cobra.Command) {
		c.addSelection(printsNames(cmd, ""))
		cmd.Flags().BoolVar(&all, "all", false, "delete all of that kind in the namespace")
		cmd.Flags().BoolVar(&ignoreMissing, "ignore-not-found", false, "succeed if an object does not exist")
	}, func(cmd *cobra.Command, queries []resource.Query) error {
		named := len(queries[0].Names) > 0
		switch kind, name := single(queries); {
		case named && (all || c.allNamespaces):
			return badUsage(cmd, errors.New("names exclude --all and -A"))
		case !named && !all && strings.TrimSpace(c.selector) == "":
			return badUsage(cmd, errors.New("give a name, or select with -l or --all"))
		case slices.ContainsFunc(queries, func(q resource.Query) bool { return q.Kind == resource.Node }):
			return usageError{errors.New("a node can't be deleted along with other things"), "use drover node rm"}
		case kind == resource.Pod && !ignoreMissing && c.output != namesFormat:
			return removePod(cmd, name)
		}
		return c.query(func(ctx context.Context, client *api.Client, _ []string) error {
			refs, err := c.refsFor(ctx, client, queries, false)
			if err != nil {
				return err
			}
			if len(refs) == 0 {
				fmt.Fprintf(c.err, "No resources found in %s.\n", cmp.Or(c.actingNamespace(), "any namespace"))
				return c.printChanges(nil, nil, "")
			}
			return c.deleteObjects(ctx, client, refs, func(string) bool { return ignoreMissing || !named })
		})(cmd, nil)
	})

	input.addTo(remove)
	remove.Example = "  drover delete -f shop.yaml\n  drover delete deployment web -n shop\n  drover delete deploy,svc -l app=shop"
	byName, byFile := remove.RunE, c.query(func(ctx context.Context, client *api.Client, _ []string) error {
		set, _, err := c.readManifests(input)
		if err != nil {
			return err
		}
		return c.deleteObjects(ctx, client, refsOf(set), func(kind string) bool {
			return ignoreMissing || kind == "Namespace" || kind == "PodDisruptionBudget" // apply may have ignored them
		})
	})
	remove.RunE = func(cmd *cobra.Command, args []string) error {
		switch {
		case len(input.paths) == 0:
			return byName(cmd, args)
		case len(args) > 0 || all || c.selector != "":
			return badUsage(cmd, errors.New("-f excludes names, -l and --all"))
		}
		return byFile(cmd, args)
	}
}

func (c *cli) deleteObjects(ctx context.Context, client *api.Client, refs []*droverv1.ObjectRef, mayLack func(kind string) bool) error {
	resp, err := client.DeleteObjects(ctx, &droverv1.DeleteObjectsRequest{Objects: refs})
	if err != nil {
		return err
	}
	var notices, missing []string
	var deleted []*droverv1.ObjectChange
	for _, change := range resp.GetChanges() {
		ref := change.GetObject()
		name := state.QualifiedName(ref.GetNamespace(), ref.GetName())
		if ref.GetKind() == "Pod" && change.GetAction() == api.ObjectNotFound { // pod run creates no object
			if err := removeUnappliedPod(ctx, client, change); err != nil {
				return err
			}
		}
		if change.GetAction() == api.ObjectNotFound {
			if !mayLack(ref.GetKind()) {
				missing = append(missing, objectName(ref))
			}
			continue
		}
		deleted = append(deleted, change)
		if ref.GetKind() == "Namespace" {
			notices = append(notices, fmt.Sprintf("deleting namespace %s deletes no object in it, and it keeps its labels while it has pods or workloads", ref.GetName()))
		}
		if ref.GetKind() == "PersistentVolumeClaim" {
			notices = append(notices, fmt.Sprintf("if a pod has used claim %s, its data is kept until you run drover volume rm %[1]s", name))
		}
	}
	if err := c.printChanges(deleted, notices, ""); err != nil || len(missing) == 0 {
		return err
	}
	return api.Errorf(api.NotFound, "", "not found: %s", strings.Join(missing, ", "))
}

// removeUnappliedPod removes the pod that change names, if it exists, and updates the action.
func removeUnappliedPod(ctx context.Context, client *api.Client, change *droverv1.ObjectChange) error {
	ref := change.GetObject()
	p, err := client.GetPod(ctx, state.QualifiedName(ref.GetNamespace(), ref.GetName()))
	if isNotFound(err) { // the name may have its namespace already
		p, err = client.GetPod(ctx, ref.GetName())
	}
	if err == nil && inNamespace(p, ref.GetNamespace()) {
		change.Action = api.ObjectDeleted
		err = client.RemovePod(ctx, p.Name)
	}
	if err != nil && api.AsError(err).Code != api.NotFound {
		return err
	}
	return nil
}
