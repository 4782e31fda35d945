package main

import (
	"encoding/json"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/cmd/internal/ui"
	"github.com/drover-mesh/drover/internal/drill/scenario"
	"github.com/drover-mesh/drover/internal/yamlfile"
)

// catalogueEntry is one row of drill ls.
type catalogueEntry struct {
	Name          string `json:"name"`
	Description   string `json:"description"`
	LabOnly       bool   `json:"lab_only"`
	NeedsFailover bool   `json:"needs_failover"`
	StateLoss     bool   `json:"state_loss"`
}

func (e catalogueEntry) notes() string {
	var notes []string
	if e.LabOnly {
		notes = append(notes, "lab")
	}
	if e.NeedsFailover {
		notes = append(notes, "policy")
	}
	if e.StateLoss {
		notes = append(notes, string(scenario.StateLoss))
	}
	return strings.Join(notes, ",")
}

func catalogueEntries() ([]catalogueEntry, error) {
	var entries []catalogueEntry
	for _, name := range scenario.Names() {
		s, err := scenario.Builtin(name)
		if err != nil {
			return nil, err
		}
		e := catalogueEntry{Name: name, Description: s.Description, NeedsFailover: s.NeedsFailover, StateLoss: s.Allows(scenario.StateLoss)}
		for step := range s.Unrolled() {
			e.LabOnly = e.LabOnly || slices.ContainsFunc(step.Faults, scenario.Fault.LabOnly)
		}
		entries = append(entries, e)
	}
	return entries, nil
}

func (c *cli) drillList() *cobra.Command {
	return &cobra.Command{
		Use:   "ls",
		Short: "List the built-in scenarios",
		Long: `List the built-in scenarios.

In NOTES, "lab" means that the scenario runs only with --lab, "policy" that the pod needs a failover policy, and
"state-loss" that the pod may lose its memory and connections.`,
		Example: "  drover drill ls",
		Args:    noArgs,
		RunE: func(*cobra.Command, []string) error {
			entries, err := catalogueEntries()
			if err != nil {
				return err
			}
			return c.print(entries, func(w io.Writer) error {
				var rows [][]string
				for _, e := range entries {
					rows = append(rows, []string{e.Name, e.notes(), e.Description})
				}
				return ui.Table(w, []string{"NAME", "NOTES", "DESCRIPTION"}, rows)
			})
		},
	}
}

func (c *cli) drillShow() *cobra.Command {
	return &cobra.Command{
		Use:       "show NAME",
		Short:     "Print a built-in scenario, as a start for your own",
		Example:   "  drover drill show link-cut",
		Args:      argCount(1, 1),
		ValidArgs: scenario.Names(),
		RunE: func(_ *cobra.Command, args []string) error {
			text, err := scenario.Text(args[0])
			if err != nil {
				return &api.Error{Code: api.NotFound, Why: err.Error()}
			}
			if c.output != "json" {
				_, err := c.out.Write(text)
				return err
			}
			documents, err := yamlfile.Parse(args[0], text, yamlfile.MaxSize)
			if err != nil {
				return err
			}
			return ui.Encode(c.out, c.output, json.RawMessage(documents[0].JSON()))
		},
	}
}
