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
	"github.com/drover-mesh/drover/cmd/internal/ui"
	"github.com/drover-mesh/drover/internal/resource"
)

// getFlags are the flags of get for pods, nodes and objects.
type getFlags struct {
	watch, showLabels, noHeaders bool
	sortBy, fieldSelector        string
}

func (c *cli) addGet(get *cobra.Command) {
	get.Long = `Lists pods, nodes and applied objects of all namespaces, or of the one that -n names. Name several kinds with commas.
"all" stands for pods, Services and workloads. With -o name, -o jsonpath or --no-headers, whose output often goes to
another command, it lists only the namespace default unless you pass -n or -A.

With -o jsonpath, --sort-by and --field-selector, a pod or a node has Kubernetes' common fields, such as .metadata.name
and .status.podIP, beside those of its JSON. A list is in .items.`
	get.Example = `  drover get all -n shop
  drover get deploy,svc -l app=shop -o name
  drover get pods -w
  drover get pod/redis -o jsonpath={.status.podIP}`
	var flags getFlags
	showPod, showNode := c.takingPod(c.podGet()), c.nodeDescribe().RunE
	c.addKinds(get, resource.Kinds(), "List %s, or show one", func(cmd *cobra.Command) {
		c.addNamespaceFilter(printsNames(cmd, ""))
		c.addSelectorFlag(cmd)
		cmd.Flags().BoolVarP(&flags.watch, "watch", "w", false, "keep printing those that change")
		cmd.Flags().BoolVar(&flags.showLabels, "show-labels", false, "add a column with the labels")
		cmd.Flags().BoolVar(&flags.noHeaders, "no-headers", false, "leave out the table's headings")
		cmd.Flags().StringVar(&flags.sortBy, "sort-by", "", "sort by this `field`, such as .metadata.creationTimestamp")
		cmd.Flags().StringVar(&flags.fieldSelector, "field-selector", "", "only those whose `fields` match, such as spec.nodeName=ams")
	}, func(cmd *cobra.Command, queries []resource.Query) error {
		plain := flags == getFlags{} && ui.Whole(c.output)
		switch kind, name := single(queries); {
		case plain && kind == resource.Pod:
			return showPod(cmd, name)
		case plain && kind == resource.Node:
			return showNode(cmd, []string{name})
		case flags.watch && len(queries) > 1:
			return badUsage(cmd, errors.New("--watch takes one kind"))
		}
		return c.query(func(ctx context.Context, client *api.Client, _ []string) error {
			g := getter{c, flags, client, queries}
			if flags.watch {
				return g.follow(ctx)
			}
			lists, err := g.list(ctx)
			if err != nil && !slices.ContainsFunc(lists, func(l listing) bool { return len(l.items) > 0 }) {
				return err
			}
			return cmp.Or(g.show(lists), err)
		})(cmd, nil)
	})
}

// A getter is one run of get.
type getter struct {
	*cli
	getFlags
	client  *api.Client
	queries []resource.Query
}

func (g getter) list(ctx context.Context) ([]listing, error) {
	// The JSON of a list of pods has no manifests.
	whole := ui.Whole(g.output) && (len(g.queries) > 1 || g.queries[0].Kind != resource.Pod)
	s := search{namespace: g.namespace, manifests: whole || ui.IsJSONPath(g.output) || g.showLabels || g.sortBy+g.fieldSelector != ""}
	if g.feedsCommands() {
		s.namespace = g.actingNamespace()
	}
	lists, err := g.find(ctx, g.client, g.queries, s)
	for i := range lists {
		if err := cmp.Or(selectByFields(&lists[i], g.fieldSelector), sortByField(lists[i], g.sortBy)); err != nil {
			return nil, err
		}
	}
	return lists, err
}

// feedsCommands reports whether the output is of the kind that scripts for kubectl pass on, for example to delete. Those expect one namespace.
func (g getter) feedsCommands() bool {
	return g.output == namesFormat || ui.IsJSONPath(g.output) || g.noHeaders
}

func (g getter) show(lists []listing) error {
	empty := !slices.ContainsFunc(lists, func(l listing) bool { return len(l.items) > 0 })
	if kind := lists[0].kind; empty && g.feedsCommands() && g.namespace == "" && !g.allNamespaces && resource.Namespaced(kind) {
		fmt.Fprintln(g.err, "No resources found in namespace default. This output needs -n or -A for others.")
	} else if empty && kind == "Namespace" && !g.structured() {
		defer fmt.Fprintln(g.err, "A namespace needs no object, and only applied ones are listed. drover get all shows those in use.")
	}
	switch first := lists[0]; {
	case g.output == namesFormat:
		for _, l := range lists {
			for _, it := range l.items {
				fmt.Fprintln(g.out, objectName(it.ref))
			}
		}
		return nil
	case !g.structured():
		return g.tables(lists)
	case len(lists) == 1 && first.kind == resource.Pod && ui.Whole(g.output):
		return ui.Encode(g.out, g.output, map[string]any{"pods": first.pods()})
	case len(lists) == 1 && first.kind == resource.Node && ui.Whole(g.output):
		return ui.Encode(g.out, g.output, map[string]any{"nodes": first.nodes()})
	}
	items := []map[string]any{}
	for _, l := range lists {
		if l.kind == "Secret" && ui.IsJSONPath(g.output) && strings.Contains(g.output, "data") {
			g.warnf("the values of Secrets are masked; read one in a pod that uses it, with drover exec")
		}
		items = append(items, eachItem(l, g.encodable)...)
	}
	if _, name := single(g.queries); name != "" && len(items) == 1 {
		return ui.Encode(g.out, g.output, items[0])
	}
	list := map[string]any{"apiVersion": "v1", "kind": "List", "items": items}
	if ui.IsJSONPath(g.output) {
		list[resource.Plural(lists[0].kind)] = items // as in the JSON of pods and nodes
	}
	return ui.Encode(g.out, g.output, list)
}

func (g getter) encodable(it item) map[string]any {
	if ui.IsJSONPath(g.output) {
		return it.allFields()
	}
	return it.document()
}

func (g getter) tables(lists []listing) error {
	printed := false
	for _, l := range lists {
		if len(lists) > 1 && len(l.items) == 0 {
			continue
		}
		headings, rows := g.rows(l)
		if len(lists) > 1 { // names that other commands take as they are
			if headings[0] == "NAMESPACE" {
				headings = headings[1:]
			}
			for i, it := range l.items {
				rows[i] = rows[i][len(rows[i])-len(headings):]
				rows[i][0] = objectName(it.ref)
			}
		}
		if printed && !g.noHeaders {
			fmt.Fprintln(g.out)
		}
		if printed = true; g.noHeaders {
			headings = nil
		}
		if err := ui.Table(g.out, headings, rows); err != nil {
			return err
		}
		if l.kind == resource.Pod {
			defer g.warnOfUnknownPods(l.pods())
			defer g.warnOfWaitingPods(l.pods())
		}
	}
	if !printed && !g.noHeaders {
		fmt.Fprintln(g.err, "No resources found.")
	}
	return nil
}

// rows returns a row for each item.
func (g getter) rows(l listing) (headings []string, rows [][]string) {
	switch l.kind {
	case resource.Pod:
		headings, rows = g.podRows(l.pods())
	case resource.Node:
		headings, rows = g.nodeRows(l.nodes(), false)
	default:
		headings, rows = g.objectRows(l.kind, eachItem(l, func(it item) *droverv1.StoredObject { return it.object }))
	}
	if g.showLabels {
		headings = append(headings, "LABELS")
		for i, it := range l.items {
			rows[i] = append(rows[i], strings.Join(labelList(it.metadata().Labels), ","))
		}
	}
	return headings, rows
}
