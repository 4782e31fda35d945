package main

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/internal/resource"
)

// parseQueries reads the resources that a command line names.
func (c *cli) parseQueries(args []string) ([]resource.Query, error) {
	queries, err := resource.Parse(args)
	if unknown, ok := errors.AsType[resource.UnknownKindError](err); ok {
		return nil, usageError{err, cmp.Or(resource.Instead(unknown.Word), "drover get --help lists the kinds")}
	}
	if err == nil && c.selector != "" && len(queries[0].Names) > 0 {
		err = errors.New("give names or --selector, not both")
	}
	if err != nil {
		return nil, badUsage(c.running, err)
	}
	return queries, nil
}

// addKinds lets a verb take kubectl's forms for these kinds: KIND [NAME...], KIND/NAME... and KIND,KIND. Other words are left to its
// own commands. short describes the command for one kind.
func (c *cli) addKinds(verb *cobra.Command, kinds []resource.Kind, short string, flags func(*cobra.Command), run func(*cobra.Command, []resource.Query) error) {
	parseAndRun := func(cmd *cobra.Command, args []string) error {
		queries, err := c.parseQueries(args)
		if err != nil {
			return err
		}
		return run(cmd, queries)
	}
	for _, kind := range kinds {
		word, names := strings.ToLower(kind.Name), "NAME"
		if kind.Name == resource.Pod || kind.Name == resource.Node {
			names = strings.ToUpper(word)
		}
		cmd := &cobra.Command{
			Use: word + " [" + names + "...]", Aliases: kind.Aliases, Args: argCount(0, unlimited), Short: fmt.Sprintf(short, kind.Aliases[0]),
			Example: fmt.Sprintf("  drover %s %s NAME\n  drover %[1]s %[3]s -l app=shop", verb.Name(), word, kind.Aliases[0]),
			RunE: func(cmd *cobra.Command, args []string) error {
				return parseAndRun(cmd, append([]string{word}, args...))
			},
		}
		flags(cmd)
		verb.AddCommand(annotate(cmd, podsKey, ownPods))
	}
	ours := func(args []string) bool {
		word, _, _ := strings.Cut(strings.Join(args[:min(1, len(args))], ""), "/")
		kind := resource.KindOf(word)
		return resource.IsKinds(word) && (kind == "" || slices.ContainsFunc(kinds, func(k resource.Kind) bool { return k.Name == kind }))
	}
	check, other := verb.Args, verb.RunE
	verb.Args = func(cmd *cobra.Command, args []string) error {
		if ours(args) {
			return nil
		}
		return check(cmd, args)
	}
	verb.RunE = func(cmd *cobra.Command, args []string) error {
		if ours(args) {
			return parseAndRun(cmd, args)
		}
		return other(cmd, args)
	}
	flags(verb)
}

// single returns the kind and the name, if the queries name one resource.
func single(queries []resource.Query) (kind, name string) {
	if len(queries) == 1 && len(queries[0].Names) == 1 {
		return queries[0].Kind, queries[0].Names[0]
	}
	return "", ""
}
