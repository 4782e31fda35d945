package main

import (
	"io"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/cmd/internal/ui"
)

// outputOf returns the global --output flag, for commands that are not methods of cli.
func outputOf(cmd *cobra.Command) string { return cmd.Flag("output").Value.String() }

func (c *cli) checkOutput() error { return ui.CheckFormat(c.output) }

func (c *cli) structured() bool { return ui.Structured(c.output) }

func (c *cli) wide() bool { return c.output == "wide" }

// print encodes value if the output format is structured, and otherwise calls text.
func (c *cli) print(value any, text func(io.Writer) error) error {
	if c.structured() {
		return ui.Encode(c.out, c.output, value)
	}
	return text(c.out)
}
