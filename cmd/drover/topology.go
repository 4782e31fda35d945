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
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/cmd/internal/ui"
	"github.com/drover-mesh/drover/internal/traversal"
	"github.com/drover-mesh/drover/internal/units"
)

func (c *cli) topologyCommand() *cobra.Command {
	var node string
	cmd := &cobra.Command{
		Use:   "topology [POD]",
		Short: "Show the links between nodes, and who talks to whom",
		Long: `Shows what placement knows about the network: the round trip and the rate between each two nodes, and the traffic
between pods. Outside clients appear at the node where their packets enter the mesh. -o wide adds what each pod uses.

A round trip with ~ is an estimate. A link has a rate once a move has used it. With nodes behind NAT, PATH says
whether two nodes talk directly, or which node relays for them and why.`,
		Example: "  drover topology\n  drover topology redis -o wide\n  drover topology --node ams -o json",
		Args:    argCount(0, 1),
		RunE: c.query(func(ctx context.Context, client *api.Client, args []string) error {
			t, err := client.GetTopology(ctx, &droverv1.GetTopologyRequest{Node: node, Pod: strings.Join(args, "")})
			if err != nil {
				return err
			}
			for _, m := range t.GetMissing() {
				c.warnf("could not measure %s: %s", m.GetNode(), m.GetReason())
			}
			if t.GetTruncated() {
				c.warnf("the lists are too long to show in full: name a pod, or use --node")
			}
			return c.print(ui.Message(t), func(w io.Writer) error { return writeTopology(w, t, c.wide()) })
		}),
	}
	cmd.Flags().StringVar(&node, "node", "", "show only the links, traffic and pods of this `node`")
	return cmd
}

func writeTopology(w io.Writer, t *droverv1.GetTopologyResponse, wide bool) error {
	var links, traffic, pods [][]string
	linkHeadings := []string{"FROM", "TO", "ROUND TRIP", "RATE", "RATE BACK"}
	if slices.ContainsFunc(t.GetLinks(), func(l *droverv1.NodeLink) bool { return l.GetPath() != nil }) {
		linkHeadings = append(linkHeadings, "PATH")
	}
	for _, l := range t.GetLinks() {
		row := []string{l.GetA(), l.GetB(), linkRTT(l.GetRttMs(), l.GetEstimated()), knownRate(l.GetRateAb()), knownRate(l.GetRateBa()), linkPath(l.GetPath())}
		links = append(links, row[:len(linkHeadings)])
	}
	var total, crossSite float64
	for _, f := range t.GetTraffic() {
		if total += f.GetBytesPerSecond(); f.GetCrossSite() {
			crossSite += f.GetBytesPerSecond()
		}
		traffic = append(traffic, []string{
			f.GetPod(), f.GetNode(), cmp.Or(f.GetPeer(), "(clients)"), f.GetPeerNode(), linkRTT(f.GetRttMs(), false),
			knownRate(f.GetBytesPerSecond()), fmt.Sprintf("%.1f", f.GetPacketsPerSecond()),
		})
	}
	for _, p := range t.GetPods() {
		if now, peak := p.GetNow(), p.GetPeak(); wide {
			pods = append(pods, []string{
				p.GetName(), p.GetNode(), fmt.Sprintf("%dm", now.GetCpuMilli()), fmt.Sprintf("%dm", peak.GetCpuMilli()),
				units.Size(now.GetMemoryBytes()), units.Size(peak.GetMemoryBytes()), units.Size(p.GetStateBytes()),
			})
		}
	}
	for _, table := range []struct {
		headings []string
		rows     [][]string
	}{
		{linkHeadings, links},
		{[]string{"POD", "NODE", "PEER", "PEER NODE", "ROUND TRIP", "TRAFFIC", "PACKETS/S"}, traffic},
		{[]string{"POD", "NODE", "CPU", "CPU P95", "MEMORY", "MEMORY P95", "STATE"}, pods},
	} {
		if len(table.rows) == 0 {
			continue
		}
		if err := ui.Table(w, table.headings, table.rows); err != nil {
			return err
		}
		if _, err := fmt.Fprintln(w); err != nil {
			return err
		}
	}
	summary := "none"
	if total > 0 {
		summary = fmt.Sprintf("%s, %.0f%% of it between sites", knownRate(total), 100*crossSite/total)
	}
	_, err := fmt.Fprintf(w, "Traffic in the last %s: %s\n", time.Duration(t.GetWindowMs())*time.Millisecond, summary)
	return err
}

func linkPath(p *droverv1.NodePath) string {
	if p.GetKind() == traversal.Relayed {
		return "relayed by " + p.GetRelay() + ": " + p.GetReason()
	}
	return cmp.Or(p.GetKind(), traversal.Direct)
}

func linkRTT(ms float64, estimated bool) string {
	switch {
	case ms == 0:
		return ""
	case estimated:
		return "~" + ui.Milliseconds(ms)
	}
	return ui.Milliseconds(ms)
}

func knownRate(bytesPerSecond float64) string {
	if bytesPerSecond == 0 {
		return ""
	}
	return units.Size(max(int64(bytesPerSecond), 1)) + "/s"
}
