package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/doctor"
	"github.com/drover-mesh/drover/cmd/internal/ui"
	"github.com/drover-mesh/drover/internal/kube/install/admin"
)

func (c *cli) doctorCommand() *cobra.Command {
	var timeout time.Duration
	cmd := &cobra.Command{
		Use:   "doctor [NODE...]",
		Short: "Check that pods can move in this cluster",
		Long: `Checks each node's agent, kernel, CRIU, containerd and CNI configuration. Then it moves a small pod between two nodes,
and connects to it from other pods, to test that the cluster's network delivers a moved address.

It shows warnings and failures; --output wide shows every check. The exit code is 6 if a check fails.`,
		Example: "  kubectl drover doctor\n  kubectl drover doctor node-1 node-2 --output wide",
		RunE: func(cmd *cobra.Command, nodes []string) error {
			ctx, cancel := context.WithTimeout(cmd.Context(), timeout)
			defer cancel()
			in, err := c.installation(ctx, namespaceFlag(cmd))
			if err != nil {
				return err
			}
			findings, err := in.Doctor(ctx, nodes)
			if cmd.Context().Err() != nil || len(findings) == 0 {
				return err
			}
			failed := countLevel(findings, doctor.Fail)
			result := struct {
				Ready    bool            `json:"ready"`
				Findings []admin.Finding `json:"findings"`
			}{failed == 0, findings}
			if err := c.print(result, func(w io.Writer) error { return writeFindings(w, findings, c.output == "wide") }); err != nil || failed == 0 {
				return err
			}
			return api.Errorf(api.FailedPrecondition, "", "%d of %d checks fail", failed, len(findings)).WithCure("apply the fixes in the report")
		},
	}
	cmd.Flags().DurationVar(&timeout, "timeout", 10*time.Minute, "how long the checks may take")
	return cmd
}

func countLevel(findings []admin.Finding, level doctor.Level) int {
	return len(slices.DeleteFunc(slices.Clone(findings), func(f admin.Finding) bool { return f.Level != level }))
}

// writeFindings writes a table, and then each fix once.
func writeFindings(w io.Writer, findings []admin.Finding, all bool) error {
	var rows [][]string
	var fixes []string
	for _, f := range findings {
		if all || f.Level != doctor.OK || f.Node == "" || f.Check == "agent" {
			rows = append(rows, []string{cmp.Or(f.Node, "-"), f.Check, string(f.Level), f.Found})
		}
		fix := fmt.Sprintf("\n%s %s: %s\n", f.Level, f.Check, ui.Printable(f.Why, ' '))
		if f.Cure != "" {
			fix += "  " + ui.Printable(f.Cure, ' ') + "\n"
		}
		if f.Level != doctor.OK && !slices.Contains(fixes, fix) {
			fixes = append(fixes, fix)
		}
	}
	if err := ui.Table(w, []string{"NODE", "CHECK", "LEVEL", "FOUND"}, rows); err != nil {
		return err
	}
	_, err := fmt.Fprintf(w, "%s\n%d ok, %d warn, %d fail\n", strings.Join(fixes, ""),
		countLevel(findings, doctor.OK), countLevel(findings, doctor.Warn), countLevel(findings, doctor.Fail))
	return err
}
