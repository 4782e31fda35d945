package main

import (
	"cmp"
	"slices"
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

// addNamespaceFilter adds -n to a command that lists all namespaces by default. -A is accepted for those used to kubectl.
func (c *cli) addNamespaceFilter(cmd *cobra.Command) {
	cmd.Flags().StringVarP(&c.namespace, "namespace", "n", "", "only this `namespace`")
	cmd.Flags().BoolP("all-namespaces", "A", false, "show all namespaces, which is the default")
	cmd.Flag("all-namespaces").Hidden = true
}

// qualifyFirstArgument gives -n to a command whose first argument is a pod or a volume.
func (c *cli) qualifyFirstArgument(cmd *cobra.Command) {
	if args := arguments(cmd.Use); len(args) == 0 || !slices.Contains([]string{"POD", "ID|POD", "VOLUME"}, args[0]) {
		return
	}
	c.addNamespaceFlag(cmd)
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) > 0 {
			args[0] = c.podName(args[0])
		}
		return run(cmd, args)
	}
}

// podName returns the mesh's name for a pod in the namespace of -n. It also accepts that name itself, as pod ls prints it.
func (c *cli) podName(name string) string {
	if c.namespace == "" || strings.HasSuffix(name, "."+c.namespace) {
		return name
	}
	return state.QualifiedName(c.namespace, name)
}

// inNamespace reports whether a pod is in a namespace. "" matches every pod.
func inNamespace(p api.Pod, namespace string) bool {
	return namespace == "" || cmp.Or(p.Namespace, state.DefaultNamespace) == namespace
}
