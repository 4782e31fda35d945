package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// resource is a command group that the kubectl-style verbs can reach.
type resource struct {
	// group builds a new copy of the group each time, because a cobra command can have only one parent.
	group  func() *cobra.Command
	abbrev []string // as in kubectl
}

func (c *cli) resources() []resource {
	return []resource{
		{c.podCommand, []string{"po"}}, {c.nodeCommand, []string{"no"}},
		{c.migrationCommand, nil}, {c.imageCommand, nil}, {c.volumeCommand, nil}, {c.checkpointCommand, nil},
	}
}

// shortcuts returns the top-level commands that users of kubectl and podman expect. Each runs a command of a resource group.
func (c *cli) shortcuts() []*cobra.Command {
	get := c.verb("get", "List resources, or show one", "ls", "get", "describe", "inspect")
	get.Aliases = []string{"list", "ls"}
	events := c.eventsCommand()
	events.Short, events.Example, events.Aliases = "Same as drover events", "  drover get events", []string{"event", "ev"}
	get.AddCommand(events)
	remove := c.verb("delete", "Remove a resource, or the objects in manifests", "", "rm")
	remove.Aliases = []string{"rm"}
	c.addObjectKinds(get, remove)
	ps := c.podList()
	ps.Use, ps.Hidden = "ps", true
	all := []*cobra.Command{
		get, c.verb("describe", "Show a resource in detail", "", "describe", "get", "inspect"), remove,
		topLevel(c.podLogs()), topLevel(c.podExec()), ps,
	}
	for _, r := range c.resources() {
		all = append(all, plural(r.group()))
	}
	return all
}

// topLevel adapts the help of a pod command for use without "pod".
func topLevel(cmd *cobra.Command) *cobra.Command {
	cmd.Short = "Same as drover pod " + cmd.Name()
	cmd.Example = strings.ReplaceAll(cmd.Example, "drover pod ", "drover ")
	return cmd
}

// plural turns the group "pod" into "pods", which lists the pods if it is given no subcommand.
func plural(group *cobra.Command) *cobra.Command {
	list := subcommand(group, "ls")
	group.Use += "s"
	group.Hidden, group.Args, group.RunE = true, list.Args, list.RunE
	group.Flags().AddFlagSet(list.Flags())
	return group
}

// verb builds "drover VERB TYPE NAME" and "drover VERB TYPE/NAME". With a name, it runs the first of the commands withName that
// the type's group has. Without one, it runs the command withoutName, or fails if that is empty.
func (c *cli) verb(name, short, withoutName string, withName ...string) *cobra.Command {
	verb := &cobra.Command{Use: name, Short: short}
	for _, r := range c.resources() {
		group := r.group()
		list, one := subcommand(group, withoutName), subcommand(group, withName...)
		base := cmp.Or(list, one)
		if base == nil {
			continue
		}
		kind := group.Name()
		cmd := &cobra.Command{
			Use: kind, Aliases: append([]string{kind + "s"}, r.abbrev...), Long: base.Long, Args: base.Args, RunE: base.RunE,
			Short:   "Same as drover " + base.CommandPath(),
			Example: "  drover " + name + " " + kind + "s",
		}
		cmd.Flags().AddFlagSet(base.Flags())
		cmd.Flags().AddFlagSet(group.PersistentFlags())
		switch {
		case list == nil:
			cmd.Use += strings.TrimPrefix(one.Use, one.Name())
			cmd.Example = "  drover " + name + " " + kind + " NAME"
		case one != nil:
			cmd.Use += " [" + arguments(one.Use)[0] + "]"
			cmd.Short += ", or with a name drover " + one.CommandPath()
			cmd.Args = argCount(0, 1)
			cmd.RunE = func(cmd *cobra.Command, args []string) error {
				if len(args) == 0 {
					return list.RunE(cmd, args)
				}
				return one.RunE(cmd, args)
			}
		}
		verb.AddCommand(cmd)
	}
	acceptTypeSlashName(verb)
	c.addNamespaceFlag(verb)
	return verb
}

// acceptTypeSlashName makes "VERB pod/redis" mean "VERB pod redis".
func acceptTypeSlashName(verb *cobra.Command) {
	split := func(args []string) (*cobra.Command, []string) {
		if len(args) != 1 {
			return nil, nil
		}
		kind, name, _ := strings.Cut(args[0], "/")
		return subcommand(verb, kind), []string{name}
	}
	verb.Args = func(cmd *cobra.Command, args []string) error {
		if sub, name := split(args); sub != nil && name[0] != "" {
			if cmd.Flags().Changed("namespace") && sub.Flags().Lookup("namespace") == nil {
				return usageError{err: fmt.Errorf("%ss have no namespace", sub.Name()), hint: "leave out --namespace"}
			}
			return sub.ValidateArgs(name)
		}
		return noArgs(cmd, args)
	}
	verb.RunE = func(cmd *cobra.Command, args []string) error {
		if sub, name := split(args); sub != nil {
			return sub.RunE(cmd, name)
		}
		return cmd.Help()
	}
}

// subcommand returns the subcommand with the first of the names that exists, as a name or as an alias, or nil.
func subcommand(group *cobra.Command, names ...string) *cobra.Command {
	for _, name := range names {
		for _, sub := range group.Commands() {
			if sub.Name() == name || sub.HasAlias(name) {
				return sub
			}
		}
	}
	return nil
}

// addAliases gives every "ls" and "rm" the names that kubectl and podman use.
func addAliases(cmd *cobra.Command) {
	for _, alias := range map[string][]string{"ls": {"list"}, "rm": {"delete", "remove"}}[cmd.Name()] {
		if !slices.Contains(cmd.Aliases, alias) {
			cmd.Aliases = append(cmd.Aliases, alias)
		}
	}
}
