package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/cmd/internal/ui"
	"github.com/drover-mesh/drover/internal/resource"
	"github.com/drover-mesh/drover/internal/units"
)

func (c *cli) topCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "top", Short: "Show the CPU and memory that pods or nodes use"}
	pods, nodes := c.topPods(), c.topNodes()
	cmd.AddCommand(pods, nodes)
	cmd.Flags().AddFlagSet(pods.Flags())
	cmd.Example = "  drover top deployment/web"
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if word, _, _ := strings.Cut(cmp.Or(args...), "/"); resource.KindOf(word) != "" {
			return nil
		}
		return noArgs(cmd, args)
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if word, name, _ := strings.Cut(cmp.Or(args...), "/"); resource.KindOf(word) == resource.Node && len(args) == 1 {
			return nodes.RunE(cmd, []string{name})
		} else if word == "" {
			return cmd.Help()
		}
		return pods.RunE(cmd, args)
	}
	return cmd
}

func (c *cli) topPods() *cobra.Command {
	var node string
	var order sortKey
	var containers bool
	cmd := &cobra.Command{
		Use:     "pods [POD...]",
		Aliases: []string{"pod", "po"},
		Short:   "Show the CPU and memory that pods use",
		Long: `Shows the CPU and memory that pods use, and what share of their limits that is. -o wide adds their requests and limits.

CPU is the average over one second; 1000m is one core. Memory is the working set, as in kubectl top. Only running
containers count.`,
		Example: "  drover top pods\n  drover top pods --sort-by memory --node ams\n  drover top pods redis --containers\n  drover top pods -l app=shop -n shop",
		Args:    argCount(0, unlimited),
		RunE: c.query(func(ctx context.Context, client *api.Client, args []string) error {
			top, err := c.measurePods(ctx, client, node, args)
			if err != nil {
				return err
			}
			if err := c.reportUnmeasured(len(top.GetPods()), top.GetMissing()); err != nil {
				return err
			}
			sortByUsage(top.GetPods(), order)
			for _, p := range top.GetPods() {
				sortByUsage(p.GetContainers(), order)
			}
			return c.print(ui.Message(top), func(w io.Writer) error { return c.podUsageTable(w, top.GetPods(), containers) })
		}),
	}
	cmd.Flags().StringVar(&node, "node", "", "show only the pods on this `node`")
	cmd.Flags().BoolVar(&containers, "containers", false, "show a row for each container")
	order.addFlag(cmd)
	c.addNamespaceFilter(cmd)
	c.addSelectorFlag(cmd)
	return annotate(cmd, podsKey, ownPods)
}

// measurePods measures the pods that args name, or else those that match -n and -l.
func (c *cli) measurePods(ctx context.Context, client *api.Client, node string, args []string) (top *droverv1.TopPodsResponse, err error) {
	var names []string
	if len(args) > 0 {
		names, err = c.podsNamed(ctx, client, args)
	} else if c.namespace+c.selector != "" {
		var found listing
		found, err = c.findPods(ctx, client, c.namespace, false)
		names = eachItem(found, func(it item) string { return it.pod.Name })
	}
	if err != nil {
		return nil, err
	}
	req := &droverv1.TopPodsRequest{Node: node}
	if len(args) > 0 && len(names) == 1 {
		req.Pod = names[0]
	}
	if top, err = client.TopPods(ctx, req); err == nil && names != nil {
		top.Pods = slices.DeleteFunc(top.GetPods(), func(p *droverv1.PodUsage) bool { return !slices.Contains(names, p.GetName()) })
	}
	return top, err
}

func (c *cli) topNodes() *cobra.Command {
	var order sortKey
	cmd := &cobra.Command{
		Use:     "nodes [NODE]",
		Aliases: []string{"node", "no"},
		Short:   "Show the CPU, memory and disk space that nodes use",
		Long: `Shows the CPU and memory that all processes of each node use, and what share of its capacity that is. -o wide adds the
capacity and the requests of its pods.

STORE is the disk space of drover's state directory. STORE% compares it with the most that it can take: the node's
diskLimit, or its present size plus the disk's free space if that is less.`,
		Example: "  drover top nodes\n  drover top nodes --sort-by cpu -o wide",
		Args:    argCount(0, 1),
		RunE: c.query(func(ctx context.Context, client *api.Client, args []string) error {
			top, err := client.TopNodes(ctx, &droverv1.TopNodesRequest{Node: strings.Join(args, "")})
			if err != nil {
				return err
			}
			if c.selector != "" {
				found, err := c.findNodes(ctx, client)
				if err != nil {
					return err
				}
				names := eachItem(found, func(it item) string { return it.node.Name })
				top.Nodes = slices.DeleteFunc(top.GetNodes(), func(n *droverv1.NodeUsage) bool { return !slices.Contains(names, n.GetName()) })
				top.Missing = slices.DeleteFunc(top.GetMissing(), func(n *droverv1.MissingNode) bool { return !slices.Contains(names, n.GetNode()) })
			}
			if err := c.reportUnmeasured(len(top.GetNodes()), top.GetMissing()); err != nil {
				return err
			}
			sortByUsage(top.GetNodes(), order)
			return c.print(ui.Message(top), func(w io.Writer) error { return c.nodeUsageTable(w, top.GetNodes()) })
		}),
	}
	order.addFlag(cmd)
	c.addSelectorFlag(cmd)
	return cmd
}

// reportUnmeasured warns of each missing node. It returns an error instead if there is nothing else to show.
func (c *cli) reportUnmeasured(measured int, missing []*droverv1.MissingNode) error {
	var problems []string
	for _, m := range missing {
		problems = append(problems, fmt.Sprintf("could not measure %s: %s", m.GetNode(), m.GetReason()))
	}
	if measured == 0 && len(problems) > 0 {
		return api.Errorf(api.Unavailable, "", "%s", strings.Join(problems, "; ")).WithCure("drover node ls -o wide shows each node's state and version")
	}
	for _, problem := range problems {
		c.warnf("%s", problem)
	}
	return nil
}

// sortKey is the value of --sort-by. Empty keeps the order by name.
type sortKey string

func (k *sortKey) String() string { return string(*k) }

func (*sortKey) Type() string { return "string" }

func (k *sortKey) Set(value string) error {
	if value != "cpu" && value != "memory" {
		return errors.New("want cpu or memory")
	}
	*k = sortKey(value)
	return nil
}

func (k *sortKey) addFlag(cmd *cobra.Command) {
	cmd.Flags().Var(k, "sort-by", "sort by this `resource`, highest first: cpu or memory")
	_ = cmd.RegisterFlagCompletionFunc("sort-by", cobra.FixedCompletions([]string{"cpu", "memory"}, cobra.ShellCompDirectiveNoFileComp)) // the flag exists
}

func sortByUsage[T interface{ GetUsed() *droverv1.Resources }](all []T, key sortKey) {
	slices.SortStableFunc(all, func(a, b T) int {
		switch key {
		case "cpu":
			return cmp.Compare(b.GetUsed().GetCpuMilli(), a.GetUsed().GetCpuMilli())
		case "memory":
			return cmp.Compare(b.GetUsed().GetMemoryBytes(), a.GetUsed().GetMemoryBytes())
		}
		return 0
	})
}

func (c *cli) podUsageTable(w io.Writer, pods []*droverv1.PodUsage, containers bool) error {
	headings := []string{"NAME", "NODE"}
	if containers {
		headings = []string{"POD", "CONTAINER", "NODE"}
	}
	headings = append(headings, c.usageHeadings("/LIMIT", "LIMIT")...)
	var rows [][]string
	for _, p := range pods {
		switch {
		case len(p.GetContainers()) == 0:
			row := make([]string, len(headings))
			row[0], row[slices.Index(headings, "NODE")] = p.GetName(), p.GetNode()
			if p.GetAsleep() {
				row[slices.Index(headings, "CPU")], row[slices.Index(headings, "MEMORY")] = "asleep", "asleep"
			}
			rows = append(rows, row)
		case containers:
			for _, one := range p.GetContainers() {
				rows = append(rows, append([]string{p.GetName(), one.GetName(), p.GetNode()}, c.usageCells(one.GetUsed(), one.GetRequests(), one.GetLimits())...))
			}
		default:
			rows = append(rows, append([]string{p.GetName(), p.GetNode()}, c.usageCells(p.GetUsed(), p.GetRequests(), p.GetLimits())...))
		}
	}
	return ui.Table(w, headings, rows)
}

func (c *cli) nodeUsageTable(w io.Writer, nodes []*droverv1.NodeUsage) error {
	var rows [][]string
	for _, n := range nodes {
		store, share := "", ""
		if s := n.GetStore(); s != nil {
			most := s.GetUsedBytes() + s.GetFreeBytes()
			store, share = units.Size(s.GetUsedBytes()), percent(s.GetUsedBytes(), min(most, cmp.Or(s.GetLimitBytes(), most)))
		}
		usage := c.usageCells(n.GetUsed(), n.GetRequests(), n.GetCapacity())
		rows = append(rows, slices.Concat([]string{n.GetName(), fmt.Sprint(n.GetPods())}, usage, []string{store, share}))
	}
	return ui.Table(w, slices.Concat([]string{"NAME", "PODS"}, c.usageHeadings("%", "CAPACITY"), []string{"STORE", "STORE%"}), rows)
}

// usageHeadings names the columns of usageCells.
func (c *cli) usageHeadings(share, most string) []string {
	headings := []string{"CPU", "CPU" + share, "MEMORY", "MEMORY" + share}
	if c.wide() {
		headings = append(headings, "CPU REQUEST", "CPU "+most, "MEMORY REQUEST", "MEMORY "+most)
	}
	return headings
}

// usageCells formats what is used, and its share of the most that may be used.
func (c *cli) usageCells(used, requests, most *droverv1.Resources) []string {
	cells := []string{
		fmt.Sprintf("%dm", used.GetCpuMilli()), percent(used.GetCpuMilli(), most.GetCpuMilli()),
		units.Size(used.GetMemoryBytes()), percent(used.GetMemoryBytes(), most.GetMemoryBytes()),
	}
	if !c.wide() {
		return cells
	}
	unlessZero := func(format func(int64) string, n int64) string {
		if n == 0 {
			return ""
		}
		return format(n)
	}
	return append(cells, unlessZero(cores, requests.GetCpuMilli()), unlessZero(cores, most.GetCpuMilli()),
		unlessZero(units.Size, requests.GetMemoryBytes()), unlessZero(units.Size, most.GetMemoryBytes()))
}
