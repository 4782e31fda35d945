package main

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/internal/resource"
)

// namesKinds reports whether a word is one of kubectl's forms that a verb takes instead of a subcommand.
func namesKinds(verb *cobra.Command, word string) bool {
	word, _, _ = strings.Cut(word, "/")
	return slices.Contains([]string{"drover get", "drover describe", "drover delete", "drover top"}, verb.CommandPath()) && resource.IsKinds(word)
}

// insteadOfCommand says what to do in place of a kubectl command that drover lacks, or returns "".
func insteadOfCommand(parent *cobra.Command, word string) string {
	const edit = "change the manifest, and run drover apply -f FILE; drover get KIND NAME -o yaml prints the stored one"
	for commands, advice := range map[string]string{
		"set, edit, patch, replace, annotate": edit,
		"label":                               edit + "\nfor a node: drover node label",
		"expose, create service":              "write a Service, and run drover apply -f FILE",
		"autoscale":                           "there is no autoscaler: use drover scale",
		"restart":                             "did you mean drover rollout restart?\nfor a single pod: drover pod stop, then drover pod start",
		"attach":                              "there is no way to attach: use drover logs -f, or drover exec -it",
		"debug":                               "there are no debug containers: use drover exec, or drover cp",
		"explain":                             "docs/reference/manifest-fields.md lists the fields of manifests\nto see where a pod would be placed: drover pod explain",
		"wait":                                "use drover rollout status, or drover apply --wait",
		"cluster-info":                        "use drover status, or drover support-bundle",
		"api-resources":                       "drover get --help lists the kinds",
		"config":                              "choose a mesh with --context or DROVER_CONTEXT",
		"proxy":                               "use drover port-forward, or drover ui",
		"rollout pause, rollout resume":       "set spec.paused in the manifest, and run drover apply -f FILE",
		"create namespace, create ns":         "a namespace needs no creating: just name it with -n",

		"create deployment, create deploy, create cronjob, create cj": "write a manifest, and run drover apply -f FILE",
	} {
		if slices.Contains(strings.Split(commands, ", "), strings.TrimPrefix(parent.CommandPath()+" "+word, "drover ")) {
			return advice
		}
	}
	return ""
}

// insteadOfFlag says what to do in place of a kubectl flag that drover lacks, or returns "".
func insteadOfFlag(cmd *cobra.Command, flag string) string {
	for _, instead := range []struct{ command, flags, advice string }{
		{"create", "f filename", "use drover apply -f FILE"},
		{"create job", "image", "write a manifest, and run drover apply -f FILE"},
		{"get", "template", "use -o jsonpath=TEMPLATE"},
		{"get", "subresource", "-o yaml includes the status"},
		{"get events", "sort-by", "events are always sorted by their time"},
		{"delete", "now force grace-period", "a pod always gets its grace period; first run drover pod stop --grace 0"},
		{"delete", "dry-run", "drover get with the same arguments and -o name shows what it would delete"},
		{"migrate", "A all-namespaces", "a group has the pods of one namespace: name it with -n"},
		{"scale", "current-replicas", "there are no preconditions: check with drover get"},
		{"scale", "f filename", "name the workload as KIND/NAME"},
		{"apply", "k kustomize", "pipe the output of kustomize build to drover apply -f -"},
	} {
		if under(cmd, instead.command) && slices.Contains(strings.Fields(instead.flags), flag) {
			return instead.advice
		}
	}
	return ""
}
