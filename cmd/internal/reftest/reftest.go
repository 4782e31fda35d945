// Package reftest keeps the manual's command reference in step with the help of drover and kubectl drover.
package reftest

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

const (
	page = "../../docs/reference/commands.md"
	// pluginHeading ends the part of drover, and begins that of kubectl drover.
	pluginHeading = "\n## kubectl drover\n\n"
)

// A Part is one program's share of the page.
type Part int

// The parts, in the page's order.
const (
	Drover Part = iota
	Plugin
)

// Check fails unless the part has that text. With update it writes the text instead.
func Check(t *testing.T, part Part, want string, update bool) {
	t.Helper()
	text, err := os.ReadFile(page)
	require.NoError(t, err)
	var parts [2]string
	parts[Drover], parts[Plugin], _ = strings.Cut(string(text), pluginHeading)
	if update {
		parts[part] = want
		require.NoError(t, os.WriteFile(page, []byte(parts[Drover]+pluginHeading+parts[Plugin]), 0o644)) //nolint:gosec // a page of the manual
	}
	require.Equal(t, want, parts[part], "the command reference is stale: run this test with -update")
}

// Item renders a command as a list item, with the given aliases and its own flags.
func Item(cmd *cobra.Command, aliases []string) string {
	var item strings.Builder
	arguments := strings.TrimPrefix(cmd.Use, cmd.Name())
	fmt.Fprintf(&item, "- `%s`%s: %s.\n", cmd.CommandPath()+arguments, Also(aliases), cmd.Short)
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
		fmt.Fprintf(&item, "  - `%s`: %s\n", name, text)
	})
	return item.String()
}

// Also lists aliases, to follow a command's name.
func Also(aliases []string) string {
	if len(aliases) == 0 {
		return ""
	}
	return " (also `" + strings.Join(aliases, "`, `") + "`)"
}
