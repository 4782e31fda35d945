package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// A commandGroup builds a group of commands that the kubectl-style verbs can reach. It builds a new copy each time, because a cobra
// command can have only one parent.
type commandGroup func() *cobra.Command

// otherGroups are those whose resources kubectl does not have.
func (c *cli) otherGroups() []commandGroup {
	return []commandGroup{c.migrationCommand, c.imageCommand, c.volumeCommand, c.checkpointCommand}
}

// shortcuts returns the top-level commands that users of kubectl and podman expect.
func (c *cli) shortcuts() []*cobra.Command {
	get := c.verb("get", "List resources, or show one", c.otherGroups(), "ls", "get", "describe", "inspect")
	get.Aliases = []string{"list", "ls"}
	events := c.eventsCommand()
	events.Short, events.Example, events.Aliases = "Same as drover events", "  drover get events", []string{"event", "ev"}
	get.AddCommand(events)
	c.addGet(get)
	describe := c.verb("describe", "Show a resource in detail", c.otherGroups(), "", "describe", "get", "inspect")
	c.addDescribe(describe)
	remove := c.verb("delete", "Remove a resource, or the objects in manifests", append(c.otherGroups(), c.nodeCommand), "", "rm")
	remove.Aliases = []string{"rm"}
	c.addDelete(remove)
	ps := printsNames(c.podList(), "pod")
	ps.Use, ps.Hidden = "ps", true
	all := []*cobra.Command{get, describe, remove, topLevel(c.podLogs()), topLevel(c.podExec()), topLevel(c.podCopy()), ps}
	for _, group := range append([]commandGroup{c.podCommand, c.nodeCommand}, c.otherGroups()...) {
		all = append(all, plural(group()))
	}
	return all
}

// listsNames gives -o name to the lists of the resources that other commands take as KIND/NAME.
func listsNames(cmd *cobra.Command) {
	for _, kind := range []string{"pod", "node", "migration", "image", "volume", "checkpoint"} {
		if slices.Contains([]string{kind + " ls", kind + "s ls", kind + "s"}, strings.TrimPrefix(cmd.CommandPath(), "drover ")) {
			printsNames(cmd, kind)
		}
	}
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
func (c *cli) verb(name, short string, groups []commandGroup, withoutName string, withName ...string) *cobra.Command {
	verb := &cobra.Command{Use: name, Short: short}
	for _, build := range groups {
		group := build()
		list, one := subcommand(group, withoutName), subcommand(group, withName...)
		base := cmp.Or(list, one)
		if base == nil {
			continue
		}
		kind := group.Name()
		cmd := &cobra.Command{
			Use: kind, Aliases: []string{kind + "s"}, Long: base.Long, Args: base.Args, RunE: base.RunE,
			Short:   "Same as drover " + base.CommandPath(),
			Example: "  drover " + name + " " + kind + "s",
		}
		if kind == "node" {
			cmd.Aliases = append(cmd.Aliases, "no")
		}
		if list != nil {
			printsNames(cmd, kind)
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
