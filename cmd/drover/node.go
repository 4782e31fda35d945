package main

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/cmd/internal/ui"
)

func (c *cli) nodeCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "node", Short: "Manage nodes"}
	cmd.AddCommand(
		c.nodeList(), c.nodeDescribe(), c.nodeLabel(), c.nodeTaint(), c.nodeCordon(true), c.nodeCordon(false),
		c.nodeDrain(), c.nodeUndrain(), c.nodeAlarms(), c.nodeSignal(), c.nodeRemove(),
	)
	return cmd
}

func (c *cli) nodeList() *cobra.Command {
	var labels bool
	cmd := &cobra.Command{
		Use:   "ls",
		Short: "List nodes",
		Long: `Lists the nodes as this agent sees them. CPU and MEMORY show the share of a node's capacity that its pods request.
SchedulingDisabled means that the node is cordoned. Unreachable means that it answers gossip, but this agent cannot
connect to it. Behind, Detached and Stalled mean that its view of the mesh does not advance. drover status says why.`,
		Example: "  drover node ls\n  drover node ls -o wide --show-labels",
		Args:    noArgs,
		RunE: c.query(func(ctx context.Context, client *api.Client, _ []string) error {
			found, err := c.findNodes(ctx, client)
			if err != nil {
				return err
			}
			nodes := found.nodes()
			return c.print(map[string]any{"nodes": nodes}, func(w io.Writer) error {
				headings, rows := c.nodeRows(nodes, labels)
				return ui.Table(w, headings, rows)
			})
		}),
	}
	c.addSelectorFlag(cmd)
	cmd.Flags().BoolVar(&labels, "show-labels", false, "add a column with the labels")
	return cmd
}

func (c *cli) nodeRows(nodes []api.Node, labels bool) (headings []string, rows [][]string) {
	headings = []string{"NAME", "STATUS", "ROLE", "SITE", "PODS", "CPU", "MEMORY", "RTT", "VERSION"}
	if c.wide() {
		headings = append(headings, "ADDRESS", "GOSSIP", "ARCH", "KERNEL", "CRIU")
	}
	if labels {
		headings = append(headings, "LABELS")
	}
	for _, n := range nodes {
		rtt := ""
		if n.RTTms > 0 {
			rtt = ui.Milliseconds(n.RTTms)
		}
		row := []string{
			n.Name, nodeStatus(n), n.Role, n.Site, fmt.Sprint(n.Pods), percent(n.Requested.CPUMilli, n.Capacity.CPUMilli),
			percent(n.Requested.MemoryBytes, n.Capacity.MemoryBytes), rtt, n.Version,
		}
		if c.wide() {
			row = append(row, n.Address, n.Gossip, n.Arch, n.Kernel, n.CRIU)
		}
		if labels {
			row = append(row, strings.Join(labelList(n.Labels), ","))
		}
		rows = append(rows, row)
	}
	return headings, rows
}

// nodeStatus returns a node's status in kubectl's terms.
func nodeStatus(n api.Node) string {
	status := "NotReady"
	if n.Unreachable != "" {
		status = "Unreachable"
	} else if n.Lag != "" {
		status += "," + strings.ToUpper(n.Lag[:1]) + n.Lag[1:]
	} else if n.State == api.NodeAlive {
		status = "Ready"
	}
	if len(n.Alarms) > 0 {
		status += ",Alarm"
	}
	if n.Cordoned {
		status += ",SchedulingDisabled"
	}
	return status
}

func labelList(labels map[string]string) []string {
	var all []string
	for _, key := range slices.Sorted(maps.Keys(labels)) {
		all = append(all, key+"="+labels[key])
	}
	return all
}

// percent formats part as a percentage of whole, or returns "" if whole is unknown.
func percent(part, whole int64) string {
	if whole <= 0 {
		return ""
	}
	return fmt.Sprintf("%.0f%%", 100*float64(part)/float64(whole))
}
