package main

import (
	"cmp"
	"context"
	"strings"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/state"
)

func (c *cli) addNamespaceFlag(cmd *cobra.Command) {
	if cmd.Flags().Lookup("namespace") == nil {
		cmd.Flags().StringVarP(&c.namespace, "namespace", "n", "", "the `namespace`")
	}
}

// addNamespaceFilter adds -n to a command that lists all namespaces by default.
func (c *cli) addNamespaceFilter(cmd *cobra.Command) {
	if cmd.Flags().Lookup("namespace") == nil {
		cmd.Flags().StringVarP(&c.namespace, "namespace", "n", "", "only this `namespace`")
	}
	cmd.Flags().BoolVarP(&c.allNamespaces, "all-namespaces", "A", false, "all namespaces, which is the default of a table")
}

// addSelection adds -n, -A and -l to a command that acts on what it selects; see [cli.actingNamespace].
func (c *cli) addSelection(cmd *cobra.Command) {
	c.addNamespaceFlag(cmd)
	c.addSelectorFlag(cmd)
	cmd.Flags().BoolVarP(&c.allNamespaces, "all-namespaces", "A", false, "select in all namespaces, instead of in default")
}

func (c *cli) addSelectorFlag(cmd *cobra.Command) {
	cmd.Flags().StringVarP(&c.selector, "selector", "l", "", "label `selector`, such as app=shop")
}

// actingNamespace returns where a command selects what it acts on, or "" for all namespaces. Unlike a list, it needs -A for that.
func (c *cli) actingNamespace() string {
	if c.allNamespaces {
		return c.namespace
	}
	return cmp.Or(c.namespace, state.DefaultNamespace)
}

// podName returns the mesh's name for a pod in the namespace of -n. It also accepts that name itself, as pod ls prints it.
func (c *cli) podName(name string) string {
	if c.namespace == "" || strings.HasSuffix(name, "."+c.namespace) {
		return name
	}
	return state.QualifiedName(c.namespace, name)
}

// leavesNamespace reports whether a name could be that of a pod outside the namespace of -n. Only default adds no suffix to prevent that.
func (c *cli) leavesNamespace(name string) bool {
	return c.namespace == state.DefaultNamespace && strings.Contains(name, ".")
}

// podInNamespace returns the pod that a user names.
func (c *cli) podInNamespace(ctx context.Context, client *api.Client, name string) (api.Pod, error) {
	p, err := client.GetPod(ctx, c.podName(name))
	if err == nil && c.leavesNamespace(name) && !inNamespace(p, c.namespace) {
		err = api.Errorf(api.NotFound, "", "pod %s is in namespace %s, not in %s", name, p.Namespace, c.namespace)
	}
	return p, err
}

// inNamespace reports whether a pod is in a namespace. "" matches every pod.
func inNamespace(p api.Pod, namespace string) bool {
	return namespace == "" || cmp.Or(p.Namespace, state.DefaultNamespace) == namespace
}
