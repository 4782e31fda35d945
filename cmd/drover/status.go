package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/cmd/internal/ui"
)

func (c *cli) statusCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "status",
		Short: "Show a summary of the mesh, as this agent sees it",
		Long: `Shows the node that answers, how many nodes are alive, the Raft leader and the voting servers, the number of pods,
the mesh's feature level and whether it can be raised, the moves and the drill in progress, and any problems.`,
		Example: "  drover status\n  drover status -o json | jq -r '.problems[]'",
		Args:    noArgs,
		RunE: c.query(func(ctx context.Context, client *api.Client, _ []string) error {
			status, err := client.GetStatus(ctx)
			if err != nil {
				return err
			}
			return c.print(status, func(w io.Writer) error { return c.describeStatus(w, status) })
		}),
	}
}

func (c *cli) describeStatus(w io.Writer, s api.Status) error {
	leader := "no leader"
	switch s.Leader {
	case "":
	case s.Node:
		leader = "this node is the leader"
	default:
		leader = fmt.Sprintf("%s is the leader, this node is %s", s.Leader, withArticle(s.Role))
	}
	networks := s.PodCIDR
	if s.PodCIDR6 != "" {
		networks += " and " + s.PodCIDR6
	}
	ofThose := ""
	if s.PodsAsleep > 0 {
		ofThose += fmt.Sprintf(", %d asleep", s.PodsAsleep)
	}
	if s.PodsNotReady > 0 {
		ofThose += fmt.Sprintf(", %d not ready", s.PodsNotReady)
	}
	pods := fmt.Sprintf("%d here, %d in the mesh%s; network %s, over %s", s.PodsHere, s.PodsTotal, ofThose, networks, s.Overlay)
	if s.AppliedIndex == 0 {
		pods = "not known yet: this node has not received the mesh's state since it started"
	}
	fields := [][2]string{
		{"Node", fmt.Sprintf("%s at %s, version %s, up %s", s.Node, s.Site, s.Version, ui.Age(c.now(), s.Started))},
		{"Mesh", fmt.Sprintf("%d of %d nodes alive", s.NodesAlive, s.NodesKnown)},
		{"Consensus", fmt.Sprintf("%s; servers %s; applied index %d", leader, cmp.Or(strings.Join(s.Servers, ", "), "unknown"), s.AppliedIndex)},
		{"Pods", pods},
		{"Features", describeFeatureLevel(s)},
	}
	if s.Trust != "" {
		fields = append(fields, [2]string{"Trust", describeTrust(s.Trust)})
	}
	if n := len(s.Copies); n > 0 {
		fields = append(fields, [2]string{"Copies", fmt.Sprintf("%d with files from before a failover; drover volume ls shows them", n)})
	}
	if err := ui.Fields(w, fields...); err != nil {
		return err
	}
	for _, b := range s.BGPSessions {
		fmt.Fprintln(w, "BGP:", c.describeBGP(b))
	}
	if d := s.Drill; d != nil {
		fmt.Fprintf(w, "Drill: %s on pod %s, started on %s %s ago; drover drill halt ends it\n", d.Name, d.Pod, d.Origin, ui.Age(c.now(), d.Started))
	}
	for _, m := range s.Migrations {
		step := ""
		if m.Step != "" {
			step = ", " + m.Step
		}
		fmt.Fprintf(w, "Moving: %s from %s to %s (%s%s)\n", m.Pod, m.From, m.To, m.Phase, step)
	}
	for _, p := range s.Problems {
		fmt.Fprintln(w, "Problem:", p)
	}
	return nil
}

func (c *cli) describeBGP(b api.BGPSession) string {
	text := fmt.Sprintf("%s (AS %d) %s", b.Peer, b.ASN, b.State)
	if b.Established() {
		text += fmt.Sprintf(" for %s; routes announced: %d", ui.Age(c.now(), b.Since), b.Routes)
	}
	if b.BFD != "" {
		text += "; BFD " + b.BFD
	}
	return text
}

// describeFeatureLevel gives the mesh's feature level and, if it is not the latest, the next step.
func describeFeatureLevel(s api.Status) string {
	switch {
	case s.LatestFeatureLevel == 0:
		return "level not reported: this node's agent predates feature levels"
	case s.AppliedIndex == 0:
		return "level not known yet"
	case s.UpgradeAvailable:
		return fmt.Sprintf("level %d; all nodes support level %d: run drover mesh upgrade", s.FeatureLevel, s.LatestFeatureLevel)
	case len(s.NodesToUpgrade) > 0:
		return fmt.Sprintf("level %d; for level %d, upgrade drover on %s", s.FeatureLevel, s.LatestFeatureLevel, strings.Join(s.NodesToUpgrade, ", "))
	case s.FeatureLevel < s.LatestFeatureLevel:
		return fmt.Sprintf("level %d; this node supports level %d", s.FeatureLevel, s.LatestFeatureLevel)
	}
	return fmt.Sprintf("level %d, the latest", s.FeatureLevel)
}

// withArticle puts "a" before a role that is a noun.
func withArticle(role string) string {
	switch role {
	case "joining", "plain":
		return role
	}
	return "a " + role
}
