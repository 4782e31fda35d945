package main

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent/api"
)

// completionTimeout is how long a shell waits for the agent.
const completionTimeout = 2 * time.Second

// candidates asks an agent for the possible values of an argument. Each is a value, a tab and a description.
type candidates func(context.Context, *api.Client) ([]string, error)

// completers maps the placeholders in usage lines to the functions that list their values.
var completers = map[string]candidates{"POD": listPods, "NODE": listNodes, "ID": listMoves, "ID|POD": listMoves, "SITE|NODE": listTargets, "IMAGE": listImages, "CHECKPOINT": listCheckpoints}

// complete sets up shell completion: arguments by their placeholder in the usage line, and flags by their name.
func (c *cli) complete(cmd *cobra.Command) {
	for _, sub := range cmd.Commands() {
		c.complete(sub)
	}
	if words := arguments(cmd.Use); cmd.ValidArgsFunction == nil && slices.ContainsFunc(words, listed) {
		cmd.ValidArgsFunction = func(cmd *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
			if len(args) >= len(words) {
				return nil, cobra.ShellCompDirectiveNoFileComp
			}
			return c.candidates(cmd, completers[words[len(args)]], prefix)
		}
	}
	for flag, list := range map[string]candidates{"to": listTargets, "node": listNodes, "pod": listPods} {
		if cmd.Flags().Lookup(flag) != nil || cmd.PersistentFlags().Lookup(flag) != nil {
			_ = cmd.RegisterFlagCompletionFunc(flag, func(cmd *cobra.Command, _ []string, prefix string) ([]string, cobra.ShellCompDirective) {
				return c.candidates(cmd, list, prefix) // an unreachable agent yields no candidates
			})
		}
	}
}

func listed(word string) bool { return completers[word] != nil }

// arguments returns the positional placeholders of a usage line such as "cp POD FILE --flag VALUE".
func arguments(usage string) []string {
	var words []string
	for _, word := range strings.Fields(usage)[1:] {
		if strings.HasPrefix(strings.TrimLeft(word, "["), "-") {
			break
		}
		words = append(words, strings.TrimRight(strings.Trim(word, "[]"), "."))
	}
	return words
}

// candidates returns the values that start with prefix. It returns none on an error, because a shell can't show errors.
func (c *cli) candidates(cmd *cobra.Command, list candidates, prefix string) ([]string, cobra.ShellCompDirective) {
	if list == nil {
		return nil, cobra.ShellCompDirectiveDefault
	}
	if c.loadContext(cmd) != nil {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), completionTimeout)
	defer cancel()
	client := c.client()
	defer client.Close()
	found, err := list(ctx, client)
	if err != nil {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	other := func(candidate string) bool { return !strings.HasPrefix(candidate, prefix) }
	return slices.DeleteFunc(found, other), cobra.ShellCompDirectiveNoFileComp
}

func listPods(ctx context.Context, client *api.Client) ([]string, error) {
	all, err := client.ListPods(ctx, false)
	var found []string
	for _, p := range all {
		found = append(found, p.Name+"\t"+string(p.Phase)+" on "+p.Node)
	}
	return found, err
}

func listNodes(ctx context.Context, client *api.Client) ([]string, error) {
	all, err := client.ListNodes(ctx)
	var found []string
	for _, n := range all {
		found = append(found, n.Name+"\t"+string(n.State)+" at "+n.Site)
	}
	return found, err
}

// listTargets lists the nodes, and the sites whose names differ from every node's.
func listTargets(ctx context.Context, client *api.Client) ([]string, error) {
	all, err := client.ListNodes(ctx)
	var found, sites []string
	names := map[string]bool{}
	for _, n := range all {
		names[n.Name] = true
	}
	for _, n := range all {
		found = append(found, n.Name+"\tnode at "+n.Site)
		if site := n.Site + "\tsite"; !names[n.Site] && !slices.Contains(sites, site) {
			sites = append(sites, site)
		}
	}
	return append(found, sites...), err
}

func listMoves(ctx context.Context, client *api.Client) ([]string, error) {
	all, err := client.ListMigrations(ctx)
	var found []string
	for _, m := range all {
		found = append(found, m.ID+"\t"+m.Pod+" to "+m.To+", "+string(m.Phase))
	}
	return found, err
}

func listCheckpoints(ctx context.Context, client *api.Client) ([]string, error) {
	all, err := client.ListCheckpoints(ctx, false)
	var found []string
	for _, one := range all {
		found = append(found, one.Name+"\tof "+one.Pod+" on "+one.Node)
	}
	return found, err
}

func listImages(ctx context.Context, client *api.Client) ([]string, error) {
	all, err := client.ListImages(ctx, "")
	var found []string
	for _, i := range all {
		found = append(found, i.Name+"\ton "+i.Node)
	}
	return found, err
}
