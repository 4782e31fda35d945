package main

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/internal/manifest"
	"github.com/drover-mesh/drover/internal/resource"
)

// pruneAnnotation with the value "never" keeps apply --prune from deleting an object.
const pruneAnnotation = "apply.drover.dev/prune"

type pruneFlags struct{ enabled, all bool }

func (c *cli) addPruneFlags(cmd *cobra.Command, f *pruneFlags) {
	cmd.Flags().BoolVar(&f.enabled, "prune", false, "also delete the objects that are no longer in the input; needs -l or --all")
	cmd.Flags().StringVarP(&c.selector, "selector", "l", "", "prune only objects that match this label `selector`")
	cmd.Flags().BoolVar(&f.all, "all", false, "prune objects with any labels")
}

func (f pruneFlags) check(selector string) error {
	switch selects := strings.TrimSpace(selector) != ""; {
	case f.enabled && selects == f.all:
		return errors.New("--prune needs either -l or --all, to know which objects belong to the input")
	case !f.enabled && (selects || f.all):
		return errors.New("-l and --all need --prune")
	}
	return nil
}

// obsolete returns the objects that --prune deletes.
func (c *cli) obsolete(ctx context.Context, client *api.Client, f pruneFlags, set manifest.Set) (refs []*droverv1.ObjectRef, err error) {
	if !f.enabled {
		return nil, nil
	}
	// An agent that lacks this call would not say which objects have an owner.
	if _, err := client.FindPods(ctx, &droverv1.FindPodsRequest{Selector: c.selector}); err != nil {
		return nil, err
	}
	wanted, namespaces := map[string]bool{}, map[string]bool{}
	for _, ref := range refsOf(set) {
		if wanted[objectName(ref)] = true; resource.Namespaced(ref.GetKind()) {
			namespaces[ref.GetNamespace()] = true
		}
	}
	for _, kind := range resource.Kinds() {
		if !resource.Namespaced(kind.Name) || kind.Name == "PersistentVolumeClaim" { // a StatefulSet's claims are in no input
			continue
		}
		for _, namespace := range slices.Sorted(maps.Keys(namespaces)) {
			l, err := listObjects(ctx, client, &droverv1.ObjectRef{Kind: kind.Name, Namespace: namespace}, true)
			if err != nil {
				return nil, err
			}
			if l, err = c.matching(l); err != nil {
				return nil, err
			}
			for _, it := range l.items {
				if !wanted[objectName(it.ref)] && it.object.GetOwner() == nil && it.metadata().Annotations[pruneAnnotation] != "never" {
					refs = append(refs, it.ref)
				}
			}
		}
	}
	return refs, nil
}

func pruneObjects(ctx context.Context, client *api.Client, refs []*droverv1.ObjectRef, dryRun bool) (changes []*droverv1.ObjectChange, err error) {
	if len(refs) > 0 && !dryRun {
		if _, err := client.DeleteObjects(ctx, &droverv1.DeleteObjectsRequest{Objects: refs}); err != nil {
			failure := api.AsError(err)
			return nil, api.Errorf(failure.Code, "pruning", "%w", err).WithCure("the input is applied; run the command again to prune")
		}
	}
	for _, ref := range refs {
		changes = append(changes, &droverv1.ObjectChange{Object: ref, Action: "pruned"})
	}
	return changes, nil
}
