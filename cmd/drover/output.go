package main

import (
	"io"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/cmd/internal/ui"
)

// outputOf reads drover's global flag for commands that ask no agent.
func outputOf(cmd *cobra.Command) string { return cmd.Flag("output").Value.String() }

func (c *cli) checkOutput() error { return ui.CheckFormat(c.output) }

func (c *cli) structured() bool { return ui.Structured(c.output) }

func (c *cli) wide() bool { return c.output == "wide" }

// print writes value for programs, or calls text.
func (c *cli) print(value any, text func(io.Writer) error) error {
	if c.structured() {
		return ui.Encode(c.out, c.output, value)
	}
	return text(c.out)
}
