package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/cmd/internal/ui"
	"github.com/drover-mesh/drover/internal/manifest"
	"github.com/drover-mesh/drover/internal/resource"
	"github.com/drover-mesh/drover/state"
)

func (c *cli) addDescribe(describe *cobra.Command) {
	describe.Example = "  drover describe deployment web -n shop\n  drover describe pods -l app=shop"
	showPod, showNode := c.takingPod(c.podDescribe()), c.nodeDescribe().RunE
	c.addKinds(describe, resource.Kinds(), "Show %s in detail", func(cmd *cobra.Command) {
		c.addNamespaceFilter(cmd)
		c.addSelectorFlag(cmd)
	}, func(cmd *cobra.Command, queries []resource.Query) error {
		switch kind, name := single(queries); kind {
		case resource.Pod:
			return showPod(cmd, name)
		case resource.Node:
			return showNode(cmd, []string{name})
		}
		return c.query(func(ctx context.Context, client *api.Client, _ []string) error {
			lists, missing := c.find(ctx, client, queries, search{namespace: c.namespace, manifests: true})
			var all []item
			for _, l := range lists {
				all = append(all, l.items...)
			}
			if len(all) == 0 && missing == nil {
				fmt.Fprintln(c.err, "No resources found.")
			}
			c.selector = "" // from here on, each is named
			for i, it := range all {
				if separator, ok := map[string]string{"table": "\n\n", "wide": "\n\n", "yaml": "---\n"}[c.output]; ok && i > 0 {
					fmt.Fprint(c.out, separator)
				}
				var err error
				switch it.ref.GetKind() {
				case resource.Pod:
					err = showPod(cmd, it.pod.Name)
				case resource.Node:
					err = showNode(cmd, []string{it.node.Name})
				default:
					err = c.describeObject(ctx, client, it)
				}
				if err != nil && !isNotFound(err) { // it may have been deleted meanwhile
					return err
				}
			}
			return missing
		})(cmd, nil)
	})
}

// describeObject shows an object with its pods and events.
func (c *cli) describeObject(ctx context.Context, client *api.Client, it item) error {
	kind, pods := it.ref.GetKind(), []api.Pod{}
	hasPods := resource.MakesPods(kind) || kind == "Service"
	if hasPods {
		var err error
		if pods, err = podsOfObject(ctx, client, it.ref); err != nil {
			return err
		}
	}
	events, err := newestEvents(ctx, client, &droverv1.HistoryFilter{Objects: []string{objectName(it.ref)}})
	if err != nil {
		return err
	}
	whole := struct {
		Object map[string]any `json:"object"`
		Pods   []api.Pod      `json:"pods"`
		Events []event        `json:"events"`
	}{it.document(), pods, append([]event{}, events...)}
	return c.print(whole, func(w io.Writer) error {
		if err := ui.Fields(w, c.objectFields(it)...); err != nil {
			return err
		}
		if err := describeSpec(w, it); err != nil {
			return err
		}
		if hasPods && len(pods) == 0 {
			fmt.Fprintln(w, "\nPods: none")
		} else if hasPods {
			fmt.Fprintln(w, "\nPods:")
			headings, rows := c.podRows(pods)
			if err := ui.IndentedTable(w, headings, rows); err != nil {
				return err
			}
		}
		return describeEvents(w, events)
	})
}

// objectFields returns the columns of an object's row, and its metadata.
func (c *cli) objectFields(it item) [][2]string {
	all := [][2]string{{"Kind", it.ref.GetKind()}}
	headings, rows := c.objectRows(it.ref.GetKind(), []*droverv1.StoredObject{it.object})
	for i, heading := range headings {
		if heading == "AGE" {
			all = append(all, [2]string{"Created", c.when(it.object.GetCreated().AsTime())})
			continue
		}
		name := strings.NewReplacer("-ip", " IP", "-", " ", "utc", "UTC").Replace(heading[:1] + strings.ToLower(heading[1:]))
		all = append(all, [2]string{name, rows[0][i]})
	}
	if owner := it.object.GetOwner(); owner != nil {
		all = append(all, [2]string{"Belongs to", objectName(owner)})
	}
	return append(all, [2]string{"Labels", pairs(it.metadata().Labels)}, [2]string{"Annotations", pairs(it.metadata().Annotations)})
}

// describeSpec prints a workload's template as pod describe prints a pod, and the rest as YAML.
func describeSpec(w io.Writer, it item) error {
	doc, kind := it.document(), it.ref.GetKind()
	spec, _ := doc["spec"].(map[string]any)
	if kind == "ConfigMap" {
		spec, _ = doc["data"].(map[string]any)
	} else if resource.MakesPods(kind) {
		job, _ := spec["jobTemplate"].(map[string]any)
		inner, _ := job["spec"].(map[string]any)
		delete(spec, "template")
		delete(inner, "template")
	}
	if len(spec) > 0 {
		var text strings.Builder
		if err := ui.Encode(&text, "yaml", spec); err != nil {
			return err
		}
		fmt.Fprintf(w, "\n%s:\n", map[bool]string{false: "Spec", true: "Data"}[kind == "ConfigMap"])
		for line := range strings.Lines(text.String()) {
			fmt.Fprint(w, "  ", line)
		}
	}
	if !resource.MakesPods(kind) {
		return nil
	}
	template, err := json.Marshal(manifest.TemplateOf(state.ObjectKind(kind), it.manifest))
	if err != nil {
		return err
	}
	fmt.Fprint(w, "\nPod template:")
	return describeManifest(w, template)
}
