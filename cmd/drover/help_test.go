package main

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// leaves returns the visible commands that have no subcommands, except cobra's built-in ones.
func leaves(cmd *cobra.Command) []*cobra.Command {
	if !cmd.HasSubCommands() {
		return []*cobra.Command{cmd}
	}
	var all []*cobra.Command
	for _, sub := range cmd.Commands() {
		if name := sub.Name(); name != "help" && name != "completion" && !sub.Hidden {
			all = append(all, leaves(sub)...)
		}
	}
	return all
}

func TestEveryCommandHasAnExample(t *testing.T) {
	all := leaves((&cli{}).command())
	require.Greater(t, len(all), 40)
	for _, cmd := range all {
		assert.NotEmpty(t, cmd.Short, cmd.CommandPath())
		lines := strings.Split(cmd.Example, "\n")
		named := false
		for _, line := range lines {
			assert.True(t, strings.HasPrefix(line, "  "), "%s: %q is not indented", cmd.CommandPath(), line)
			named = named || strings.Contains(line, cmd.CommandPath()) || strings.Contains(line, "drover "+cmd.Name())
		}
		assert.True(t, named, "%s: no example calls it", cmd.CommandPath())
	}
}

// Each example names an existing command and flags, and has the right number of arguments.
func TestExamplesParse(t *testing.T) {
	for _, cmd := range leaves((&cli{}).command()) {
		for line := range strings.Lines(cmd.Example) {
			line, _, _ = strings.Cut(line, "#")
			for _, part := range strings.Split(strings.ReplaceAll(line, "&&", "|"), "|") {
				words := strings.Fields(part)
				if len(words) == 0 || words[0] != "drover" {
					continue
				}
				if i := strings.IndexAny(part, "<>"); i >= 0 {
					words = strings.Fields(part[:i])
				}
				root := (&cli{}).command()
				found, args, err := root.Find(words[1:])
				require.NoError(t, err, part)
				require.NoError(t, found.ParseFlags(args), "%q", part)
				require.NoError(t, found.ValidateRequiredFlags(), part)
				if found.Args != nil {
					require.NoError(t, found.Args(found, found.Flags().Args()), part)
				}
			}
		}
	}
}

func TestHelpGroupsTheCommandsByTopic(t *testing.T) {
	c, code := drover(t, "", []string{"--help"})
	require.Zero(t, code)
	require.Regexp(t, `\nMove pods:\n  migrate +Live-migrate`, c.stdout.String())
	_, rest, _ := strings.Cut(c.stdout.String(), "\nAdditional Commands:\n")
	require.Regexp(t, `^  completion .*\n  help .*\n  version .*\n\n`, rest, "give a new command its topic in groupByTopic")
}
