package main

import (
	"cmp"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/cmd/internal/ui"
)

// outputOf returns the global --output flag, for commands that are not methods of cli.
func outputOf(cmd *cobra.Command) string { return cmd.Flag("output").Value.String() }

// namesFormat prints KIND/NAME for each resource.
const namesFormat = "name"

// printsNames marks a command that knows [namesFormat]. kind is what its JSON lists under the plural, or "" if the command prints the
// names itself.
func printsNames(cmd *cobra.Command, kind string) *cobra.Command {
	return annotate(cmd, namesFormat, kind)
}

func annotate(cmd *cobra.Command, key, value string) *cobra.Command {
	if cmd.Annotations == nil {
		cmd.Annotations = map[string]string{}
	}
	cmd.Annotations[key] = value
	return cmd
}

func (c *cli) checkOutput() error {
	if c.output != namesFormat {
		return ui.CheckFormat(c.output)
	}
	if _, ok := c.running.Annotations[namesFormat]; !ok {
		return usageError{fmt.Errorf("%s has no names to print", c.running.CommandPath()), "use -o json or -o jsonpath"}
	}
	return nil
}

func (c *cli) structured() bool { return ui.Structured(c.output) || c.output == namesFormat }

func (c *cli) wide() bool { return c.output == "wide" }

// print encodes value if the output format is structured, and otherwise calls text.
func (c *cli) print(value any, text func(io.Writer) error) error {
	if ui.Structured(c.output) {
		return ui.Encode(c.out, c.output, value)
	}
	if c.output == namesFormat && c.running.Annotations[namesFormat] != "" {
		return printNames(c.out, c.running.Annotations[namesFormat], value)
	}
	return text(c.out)
}

// printNames prints the names in a list such as {"pods": [...]}, or that of a single resource.
func printNames(w io.Writer, kind string, value any) error {
	generic, err := ui.Generic(value)
	fields, _ := generic.(map[string]any)
	list, isList := fields[kind+"s"].([]any)
	if _, single := fields["name"]; !isList && (single || fields["id"] != nil) {
		list = []any{fields}
	}
	for _, item := range list {
		fields, _ := item.(map[string]any)
		fmt.Fprintf(w, "%s/%v\n", kind, cmp.Or(fields["name"], fields["id"])) // a move has an id
	}
	return err
}
