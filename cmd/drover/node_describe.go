package main

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/cmd/internal/ui"
	"github.com/drover-mesh/drover/internal/units"
)

func (c *cli) nodeDescribe() *cobra.Command {
	return &cobra.Command{
		Use:     "describe NODE",
		Aliases: []string{"get"},
		Short:   "Show a node's conditions, labels, resources and pods",
		Example: "  drover node describe fra\n  drover node describe fra -o json",
		Args:    argCount(1, 1),
		RunE: c.query(func(ctx context.Context, client *api.Client, args []string) error {
			node, err := client.GetNode(ctx, args[0])
			if err != nil {
				return err
			}
			return c.print(node, func(w io.Writer) error { return describeNode(w, node) })
		}),
	}
}

func describeNode(w io.Writer, n api.NodeDetails) error {
	rtt := ""
	if n.RTTms > 0 {
		rtt = ui.Milliseconds(n.RTTms)
	}
	pairs := [][2]string{
		{"Name", n.Name}, {"Site", n.Site}, {"Role", n.Role}, {"Status", nodeStatus(n.Node)}, {"Address", n.Address}, {"Gossip", n.Gossip},
		{"RTT", rtt}, {"Arch", n.Arch}, {"Kernel", n.Kernel}, {"CRIU", n.CRIU}, {"Version", n.Version},
	}
	if err := ui.Fields(w, pairs...); err != nil {
		return err
	}
	if len(n.CPUFlags) > 0 {
		fmt.Fprintln(w, "CPU flags:")
	}
	for line := range slices.Chunk(n.CPUFlags, 8) {
		fmt.Fprintln(w, "  "+strings.Join(line, " "))
	}
	fmt.Fprintln(w, "Labels:")
	for _, label := range labelList(n.Labels) {
		fmt.Fprintln(w, "  "+label)
	}
	if len(n.Taints) > 0 {
		fmt.Fprintln(w, "Taints:\n  "+strings.Join(n.Taints, "\n  "))
	}
	fmt.Fprintln(w, "Conditions:")
	if err := ui.IndentedTable(w, []string{"TYPE", "STATUS", "REASON"}, nodeConditions(n)); err != nil {
		return err
	}
	fmt.Fprintln(w, "Resources:")
	if err := ui.IndentedTable(w, []string{"RESOURCE", "CAPACITY", "REQUESTED", "SHARE"}, nodeResources(n.Node)); err != nil {
		return err
	}
	fmt.Fprintf(w, "Pods: %d\n", len(n.PodList))
	if len(n.PodList) > 0 {
		if err := ui.IndentedTable(w, []string{"NAME", "STATUS", "CPU", "MEMORY", "NOTE"}, nodePods(n)); err != nil {
			return err
		}
	}
	for _, m := range n.Moves {
		fmt.Fprintf(w, "Moving: %s from %s to %s (%s)\n", m.Pod, m.From, m.To, m.Phase)
	}
	if len(n.Drained) > 0 {
		fmt.Fprintf(w, "Moved away by a drain: %s\n", strings.Join(n.Drained, ", "))
	}
	return nil
}

func nodeResources(n api.Node) [][]string {
	has, used := n.Capacity, n.Requested
	rows := [][]string{{"cpu", "", cores(used.CPUMilli), ""}, {"memory", "", units.Size(used.MemoryBytes), ""}}
	if has.CPUMilli > 0 && has.MemoryBytes > 0 {
		rows[0][1], rows[0][3] = cores(has.CPUMilli), percent(used.CPUMilli, has.CPUMilli)
		rows[1][1], rows[1][3] = units.Size(has.MemoryBytes), percent(used.MemoryBytes, has.MemoryBytes)
	}
	return rows
}

func nodePods(n api.NodeDetails) (rows [][]string) {
	for _, p := range n.PodList {
		note := ""
		if p.Pinned != "" {
			note = "pinned: " + p.Pinned
		}
		rows = append(rows, []string{p.Name, string(p.Phase), cores(p.Requested.CPUMilli), units.Size(p.Requested.MemoryBytes), note})
	}
	return rows
}

func nodeConditions(n api.NodeDetails) [][]string {
	ready := []string{"Ready", "False", "gossip reports it as " + string(n.State)}
	if n.Unreachable != "" {
		ready[2] += ", but this agent cannot connect to it: " + n.Unreachable
	} else if n.Lag != "" {
		ready[2] += ", but it is " + n.Lag + ": see drover status"
	} else if n.State == api.NodeAlive {
		ready[1] = "True"
	}
	schedulable := []string{"Schedulable", "True", "accepts new pods and moves"}
	switch {
	case n.Cordoned && n.Draining:
		schedulable = []string{"Schedulable", "False", "cordoned and being drained"}
	case n.Cordoned:
		schedulable = []string{"Schedulable", "False", "cordoned; to undo: drover node uncordon " + n.Name}
	case n.Lag == "behind":
		schedulable = []string{"Schedulable", "False", "it is catching up with the mesh"}
	}
	conditions := [][]string{ready, schedulable}
	for _, alarm := range n.Alarms {
		conditions = append(conditions, []string{"Alarm", "True", alarm})
	}
	return conditions
}

// cores formats millicores as Kubernetes does: "2" or "250m".
func cores(milli int64) string {
	if milli%1000 == 0 {
		return fmt.Sprint(milli / 1000)
	}
	return fmt.Sprintf("%dm", milli)
}
