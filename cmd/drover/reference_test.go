package main

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/cmd/internal/reftest"
)

const referenceHeader = `# Commands

<!-- Generated from the help texts. To update: go test -p 1 ./cmd/drover ./cmd/kubectl-drover -run TestCommandReference -update -->

Every command and flag of ` + "`drover` and [`kubectl drover`](#kubectl-drover)" + `. ` + "`drover COMMAND --help`" + ` adds details and examples.

`

func TestCommandReferenceIsCurrent(t *testing.T) {
	t.Setenv("DROVER_SOCKET", "") // it changes the default of --socket
	reftest.Check(t, reftest.Drover, commandReference((&cli{}).command()), *updateGolden)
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
	fmt.Fprintf(page, "- `%s`%s: %s.\n", usage, reftest.Also(otherNames(cmd)), cmd.Short)
}

func writeCommand(page *strings.Builder, cmd *cobra.Command) {
	if !cmd.Hidden {
		page.WriteString(reftest.Item(cmd, otherNames(cmd)))
	}
}

// otherNames returns a command's aliases, except those that every ls and rm has.
func otherNames(cmd *cobra.Command) []string {
	common := &cobra.Command{Use: cmd.Use}
	addAliases(common)
	return slices.DeleteFunc(slices.Clone(cmd.Aliases), common.HasAlias)
}
