package main

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/cmd/internal/ui"
)

func (c *cli) nodeAlarms() *cobra.Command {
	return &cobra.Command{
		Use:     "alarms",
		Short:   "List the nodes that may fail soon, and the mesh's response",
		Example: "  drover node alarms\n  drover node alarms -o json",
		Args:    noArgs,
		RunE: c.query(func(ctx context.Context, client *api.Client, _ []string) error {
			alarms, err := client.ListAlarms(ctx)
			if err != nil {
				return err
			}
			return c.printAlarms(alarms, "No node has an alarm.")
		}),
	}
}

func (c *cli) nodeSignal() *cobra.Command {
	var within time.Duration
	req := &droverv1.SignalNodeRequest{}
	cmd := &cobra.Command{
		Use:   "signal NODE NAME",
		Short: "Report that a node is about to fail",
		Long: `Raises an alarm with a name of your choice. It lasts until you clear it.

The node's pods with the annotation drover.dev/evacuate: auto get standbys, and then move away. With --within, they
move when the failure is near: by default 5 minutes before it. The command does not wait for that.`,
		Example: `  drover node signal fra spot --within 30s
  drover node signal fra ups --message discharging
  drover node signal fra ups --clear`,
		Args: argCount(2, 2),
	}
	cmd.RunE = c.query(func(ctx context.Context, client *api.Client, args []string) error {
		req.Node, req.Signal = args[0], args[1]
		if cmd.Flags().Changed("within") {
			req.Within = durationpb.New(within)
		}
		alarms, err := client.SignalNode(ctx, req)
		if err != nil {
			return err
		}
		return c.printAlarms(alarms, "Node "+args[0]+" has no alarm.")
	})
	cmd.Flags().DurationVar(&within, "within", 0, "`duration` until the failure")
	cmd.Flags().StringVar(&req.Message, "message", "", "`text` to show with the alarm")
	cmd.Flags().BoolVar(&req.Clear, "clear", false, "end the alarm")
	return cmd
}

func (c *cli) printAlarms(alarms []*droverv1.Alarm, none string) error {
	var rows [][]string
	encoded := []map[string]any{}
	for _, a := range alarms {
		failure := ""
		if at := a.GetExpected().AsTime(); at.After(c.now()) {
			failure = "in " + ui.Age(at, c.now())
		} else if a.GetExpected() != nil {
			failure = "overdue"
		}
		encoded = append(encoded, ui.Message(a))
		rows = append(rows, []string{a.GetNode(), a.GetName(), a.GetSource(), ui.Age(c.now(), a.GetSince().AsTime()), failure, a.GetResponse(), a.GetMessage()})
	}
	return c.print(encoded, func(w io.Writer) error {
		if len(rows) == 0 {
			_, err := fmt.Fprintln(w, none)
			return err
		}
		return ui.Table(w, []string{"NODE", "ALARM", "SOURCE", "AGE", "FAILURE", "RESPONSE", "MESSAGE"}, rows)
	})
}
