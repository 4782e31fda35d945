package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/drover-mesh/drover/internal/yamlfile"
)

// usageError is an invalid command line.
type usageError struct {
	err  error
	hint string
}

func (e usageError) Error() string { return e.err.Error() }

func (e usageError) Unwrap() error { return e.err }

// badUsage adds the usage line of cmd to err.
func badUsage(cmd *cobra.Command, err error) error {
	return usageError{err, suggestFlag(cmd, err) + "usage: " + cmd.UseLine() + "\nsee " + cmd.CommandPath() + " --help"}
}

// suggestFlag returns a line with the flag that was probably meant, if err is about an unknown one.
func suggestFlag(cmd *cobra.Command, err error) string {
	unknown, ok := errors.AsType[*pflag.NotExistError](err)
	if !ok {
		return ""
	}
	if advice := insteadOfFlag(cmd, unknown.GetSpecifiedName()); advice != "" {
		return advice + "\n"
	}
	if unknown.GetSpecifiedShortnames() != "" {
		return ""
	}
	var names []string
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if !f.Hidden {
			names = append(names, f.Name)
		}
	})
	if meant := yamlfile.Nearest(unknown.GetSpecifiedName(), names); meant != "" {
		return "did you mean --" + meant + "?\n"
	}
	return ""
}

// execute runs the command line. Asking for the help of an unknown command is an error; cobra would show its parent's.
func execute(ctx context.Context, root *cobra.Command) (*cobra.Command, error) {
	var unknown error
	isGroup := func(cmd *cobra.Command) bool { return cmd.HasSubCommands() && len(arguments(cmd.Use)) == 0 }
	show := root.HelpFunc()
	root.SetHelpFunc(func(cmd *cobra.Command, args []string) {
		if rest := cmd.Flags().Args(); isGroup(cmd) && len(rest) > 0 && subcommand(cmd, rest[0]) == nil && !namesKinds(cmd, rest[0]) {
			unknown = noArgs(cmd, rest)
			return
		}
		show(cmd, args)
	})
	root.InitDefaultHelpCmd()
	subcommand(root, "help").Args = func(_ *cobra.Command, args []string) error {
		cmd, rest, err := root.Find(args)
		if err == nil && isGroup(cmd) && len(rest) > 0 {
			return fmt.Errorf("unknown command %q for %q", rest[0], cmd.CommandPath())
		}
		return err
	}
	cmd, err := root.ExecuteContextC(ctx)
	return cmd, cmp.Or(err, unknown)
}

// parseError explains why cobra rejected a command line. A mistyped subcommand takes precedence over err: cobra would
// complain about the subcommand's flags instead.
func parseError(cmd *cobra.Command, err error) error {
	args := cmd.Flags().Args()
	if !cmd.HasSubCommands() || len(args) == 0 {
		return badUsage(cmd, err)
	}
	word, _, _ := strings.Cut(args[0], "/")
	if advice := insteadOfCommand(cmd, word); advice != "" {
		return usageError{fmt.Errorf("unknown command %q for %q", word, cmd.CommandPath()), advice}
	}
	similar := suggestions(cmd, word)
	if takesArgs := len(arguments(cmd.Use)) > 0; subcommand(cmd, word) != nil || takesArgs && len(similar) == 0 || namesKinds(cmd, word) {
		return badUsage(cmd, err)
	}
	hint := "see " + cmd.CommandPath() + " --help"
	if len(similar) > 0 {
		hint = "did you mean " + strings.Join(similar, " or ") + "?\n" + hint
	}
	return usageError{fmt.Errorf("unknown command %q for %q", word, cmd.CommandPath()), hint}
}

// suggestions returns the commands that the user may have meant: those called word further down the tree ("drain" for
// "node drain"), or else the subcommands with the most similar names.
func suggestions(cmd *cobra.Command, word string) []string {
	var found []string
	walk(cmd, func(sub *cobra.Command) {
		visible := sub.IsAvailableCommand()
		sub.VisitParents(func(parent *cobra.Command) { visible = visible && !parent.Hidden })
		if visible && sub != cmd && sub.Name() == word {
			found = append(found, sub.CommandPath())
		}
	})
	for distance := 1; len(found) == 0 && distance <= min(2, len(word)-1); distance++ {
		cmd.SuggestionsMinimumDistance = distance
		for _, name := range cmd.SuggestionsFor(word) {
			found = append(found, cmd.CommandPath()+" "+name)
		}
	}
	return found
}

// walk calls visit for cmd and every command below it.
func walk(cmd *cobra.Command, visit func(*cobra.Command)) {
	visit(cmd)
	for _, sub := range cmd.Commands() {
		walk(sub, visit)
	}
}

// unlimited is the maximum of a command that takes any number of arguments.
const unlimited = -1

// argCount accepts from least to most positional arguments.
func argCount(least, most int) cobra.PositionalArgs {
	return func(_ *cobra.Command, args []string) error {
		switch {
		case len(args) < least:
			return errors.New("an argument is missing")
		case most != unlimited && len(args) > most:
			return fmt.Errorf("unexpected argument %q", args[most])
		}
		return nil
	}
}

func noArgs(cmd *cobra.Command, args []string) error { return argCount(0, 0)(cmd, args) }
