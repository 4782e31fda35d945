package main

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/stretchr/testify/require"
)

const referenceHeader = `# Commands

<!-- Generated from the help texts. To update: go test ./cmd/drover -run TestCommandReference -update -->

Every command and flag. ` + "`drover COMMAND --help`" + ` adds details and examples.

`

func TestCommandReferenceIsCurrent(t *testing.T) {
	t.Setenv("DROVER_SOCKET", "") // it changes the default of --socket
	const page = "../../docs/commands.md"
	want := commandReference((&cli{}).command())
	if *updateGolden {
		require.NoError(t, os.WriteFile(page, []byte(want), 0o644))
	}
	got, err := os.ReadFile(page)
	require.NoError(t, err)
	require.Equal(t, want, string(got), "docs/commands.md is stale: run go test ./cmd/drover -run TestCommandReference -update")
}

// commandReference renders the command tree as Markdown: a section for each group, and a list item for each command.
func commandReference(root *cobra.Command) string {
	var single, groups, short strings.Builder
	isShortcut := func(cmd *cobra.Command) bool {
		return slices.ContainsFunc((&cli{}).shortcuts(), func(s *cobra.Command) bool { return s.Name() == cmd.Name() })
	}
	var lists []string
	for _, cmd := range root.Commands() {
		switch shortcut := isShortcut(cmd); {
		case shortcut && cmd.Hidden:
			lists = append(lists, "`"+cmd.CommandPath()+"`")
		case shortcut:
			writeShortcut(&short, cmd)
		case cmd.Hidden:
		case cmd.HasSubCommands():
			fmt.Fprintf(&groups, "\n## drover %s\n\n", cmd.Name())
			walk(cmd, func(sub *cobra.Command) { writeCommand(&groups, sub) })
		default:
			writeCommand(&single, cmd)
		}
	}
	var page strings.Builder
	page.WriteString(referenceHeader)
	writeCommand(&page, root)
	page.WriteString(single.String() + groups.String() + "\n## Shortcuts\n\n" + short.String())
	fmt.Fprintf(&page, "- %s: List that resource; `ps` lists pods.\n", strings.Join(lists, ", "))
	page.WriteString("- Every `ls` is also called `list`. Every `rm` is also called `delete` and `remove`.\n")
	return page.String()
}

func writeShortcut(page *strings.Builder, cmd *cobra.Command) {
	var types []string
	for _, sub := range cmd.Commands() {
		types = append(types, sub.Name())
	}
	usage := strings.TrimSpace(cmd.CommandPath() + " " + strings.Join(types, "|"))
	fmt.Fprintf(page, "- `%s`%s: %s.\n", usage, otherNames(cmd), cmd.Short)
}

func writeCommand(page *strings.Builder, cmd *cobra.Command) {
	if cmd.Hidden {
		return
	}
	usage := cmd.CommandPath() + strings.TrimPrefix(cmd.Use, cmd.Name())
	fmt.Fprintf(page, "- `%s`%s: %s.\n", usage, otherNames(cmd), cmd.Short)
	cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
		if f.Hidden {
			return
		}
		value, text := pflag.UnquoteUsage(f)
		name := strings.TrimSpace("--" + f.Name + " " + value)
		if f.Shorthand != "" {
			name = "-" + f.Shorthand + ", " + name
		}
		if !slices.Contains([]string{"", "0", "0s", "false", "[]"}, f.DefValue) {
			text += " (default: " + f.DefValue + ")"
		}
		fmt.Fprintf(page, "  - `%s`: %s\n", name, text)
	})
}

// otherNames lists a command's aliases, except those that every ls and rm has.
func otherNames(cmd *cobra.Command) string {
	common := &cobra.Command{Use: cmd.Use}
	addAliases(common)
	own := slices.DeleteFunc(slices.Clone(cmd.Aliases), common.HasAlias)
	if len(own) == 0 {
		return ""
	}
	return " (also `" + strings.Join(own, "`, `") + "`)"
}
