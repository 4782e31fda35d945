package main

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/cmd/internal/ui"
	"github.com/drover-mesh/drover/internal/units"
)

func (c *cli) nodeDrain() *cobra.Command {
	var o api.DrainOptions
	var timeout time.Duration
	cmd := &cobra.Command{
		Use:   "drain NODE",
		Short: "Cordon a node and live-migrate all its pods away",
		Long: `Cordons a node and moves each of its pods to the best node available at that moment. If a pod cannot move, drover
reports why and continues with the others. It then waits, for at most ten minutes, until the node has sent the
remaining data of connections that the pods had closed. Stopped pods and volumes without a pod move too.

Ctrl-C rolls back the running moves and starts no new ones. A second Ctrl-C, or a lost terminal, exits at once and
lets the running moves finish. The node stays cordoned until drover node undrain.

Exit codes: 0 the node is empty; 5 cancelled or timed out; 6 some pods could not move.`,
		Example: "  drover node drain fra\n  drover node drain fra --dry-run\n  drover node drain fra --parallel 4 --to ams --timeout 30m",
		Args:    argCount(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			o.TimeoutMS = timeout.Milliseconds()
			return c.drain(cmd.Context(), args[0], o, (*api.Client).DrainNode)
		},
	}
	c.drainFlags(cmd, &o, &timeout)
	cmd.Flags().StringVar(&o.To, "to", "", "`name` of the target site or node (default: any)")
	return cmd
}

func (c *cli) nodeUndrain() *cobra.Command {
	var o api.DrainOptions
	var timeout time.Duration
	cmd := &cobra.Command{
		Use:   "undrain NODE",
		Short: "Uncordon a drained node, and optionally move its pods back",
		Long: `Uncordons a node. --return also moves back the pods that left while it was cordoned, except those that someone
has moved explicitly since.`,
		Example: "  drover node undrain fra\n  drover node undrain fra --return --parallel 2",
		Args:    argCount(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			o.TimeoutMS = timeout.Milliseconds()
			return c.drain(cmd.Context(), args[0], o, (*api.Client).UndrainNode)
		},
	}
	c.drainFlags(cmd, &o, &timeout)
	cmd.Flags().BoolVar(&o.Return, "return", false, "move the drained pods back")
	return cmd
}

func (c *cli) drainFlags(cmd *cobra.Command, o *api.DrainOptions, timeout *time.Duration) {
	cmd.Flags().IntVar(&o.Parallel, "parallel", 1, "`number` of pods to move at once")
	cmd.Flags().DurationVar(timeout, "timeout", 0, "cancel after this `duration`")
	cmd.Flags().BoolVar(&o.DryRun, "dry-run", false, "only show what would be done")
}

type drainCall func(client *api.Client, ctx context.Context, node string, o api.DrainOptions, p api.DrainProgress) (api.DrainReport, error)

func (c *cli) drain(ctx context.Context, node string, o api.DrainOptions, call drainCall) error {
	if err := c.checkOutput(); err != nil {
		return err
	}
	client := c.client()
	defer client.Close()
	shown := &drainProgress{Screen: ui.Screen{Out: c.out, Width: c.width}, steps: map[string]string{}}
	var progress api.DrainProgress = shown
	if c.structured() {
		progress = silentDrain{}
	}
	var report api.DrainReport
	err := c.interruptible(ctx, operation{
		do: func(ctx context.Context) (err error) {
			defer shown.Clear()
			report, err = call(client, ctx, node, o, progress)
			return err
		},
		undo:     func(ctx context.Context) { c.cancelDrain(ctx, client.CancelDrain, node) },
		exitHint: "running moves will finish; to undo the drain, run drover node undrain " + node + " --return",
	})
	if report.Node == "" {
		return err
	}
	printed := c.print(report, func(w io.Writer) error { return c.writeDrainResult(ctx, w, client, report, o) })
	if err == nil {
		err = printed
	}
	return err
}

// cancelDrain requests the end of a drain. The drain's own response gives the outcome, and ends ctx.
func (c *cli) cancelDrain(ctx context.Context, cancel func(context.Context, string) error, name string) {
	ctx, done := context.WithTimeout(ctx, cancelTimeout)
	defer done()
	if err := cancel(ctx, name); err != nil && ctx.Err() == nil {
		fmt.Fprintln(c.err, "drover: could not cancel:", err)
	}
}

// writeDrainResult prints the final state. If pods stayed, the progress lines have listed them and the error gives the fix.
func (c *cli) writeDrainResult(ctx context.Context, w io.Writer, client *api.Client, r api.DrainReport, o api.DrainOptions) error {
	_, err := io.WriteString(w, describeAnchored("node", r))
	switch {
	case err != nil:
	case o.DryRun:
		_, err = fmt.Fprintln(w, "This was a dry run: nothing was changed.")
	case r.Stayed() > 0, r.Cordoned && r.Stopped != "":
	case r.Cordoned && len(r.Pods) == 0:
		_, err = fmt.Fprintf(w, "%s is drained: it has no pods.\n", r.Node)
	case r.Cordoned:
		_, err = fmt.Fprintf(w, "%s is drained. To undo it: drover node undrain %s --return\n", r.Node, r.Node)
	default:
		_, err = fmt.Fprintf(w, "%s is uncordoned.\n", r.Node)
		if n, e := client.GetNode(ctx, r.Node); e == nil && len(n.Drained) > 0 {
			_, err = fmt.Fprintf(w, "Drained pods that are still on other nodes: %s\n  to move them back: drover node undrain %s --return\n", strings.Join(n.Drained, ", "), r.Node)
		}
	}
	return err
}

// describeAnchored lists the connections that still depend on a drained node or site, if there are any.
func describeAnchored(kind string, r api.DrainReport) string {
	if len(r.Anchored) == 0 {
		return ""
	}
	var text strings.Builder
	fmt.Fprintf(&text, "These connections keep passing through %s, and break if it goes down:\n", r.Node)
	for _, p := range r.Anchored {
		fmt.Fprintf(&text, "  %s: %d outgoing and %d incoming, such as with %s\n", p.Pod, p.Outgoing, p.Incoming, strings.Join(p.Peers, ", "))
	}
	fmt.Fprintf(&text, "  to check again: drover %s drain %s --dry-run\n", kind, r.Node)
	return text.String()
}

// drainProgress prints a line for each finished pod. On a terminal it also shows the running moves in a status line.
type drainProgress struct {
	ui.Screen
	pods, ended int
	moving      []string          // pods, in the order in which their moves started
	steps       map[string]string // status text of each pod
}

// Planned lists the pods to move.
func (p *drainProgress) Planned(pods []string) {
	p.pods = len(pods)
	if p.pods > 0 {
		p.Line("Pods to move: %s", strings.Join(pods, ", "))
	}
}

// Started adds a move to the status line.
func (p *drainProgress) Started(m api.Move) {
	p.forget(m.Pod)
	p.moving = append(p.moving, m.Pod)
	p.steps[m.Pod] = fmt.Sprintf("%s -> %s", m.Pod, m.To)
	p.show()
}

// Event updates a move's step in the status line. Failures, rollbacks and closing connections get a permanent line.
func (p *drainProgress) Event(pod string, e api.Event) {
	if e.Step == api.StepClosing {
		p.Line("%s: %s", pod, e.Note)
		return
	}
	to, _, _ := strings.Cut(p.steps[pod], ": ")
	switch e.State {
	case api.StepStarted, api.StepProgress:
		p.steps[pod] = strings.TrimRight(fmt.Sprintf("%s: %s %s", to, e.Step, ui.Transferred(e)), " ")
	case api.StepFailed:
		p.Line("%s: %s failed on %s: %s", to, e.Step, e.Node, e.Note)
	case api.StepUndone:
		p.Line("%s: rolled back: %s", to, e.Note)
	}
	p.show()
}

// Ended prints a pod's outcome.
func (p *drainProgress) Ended(d api.DrainedPod) {
	p.forget(d.Pod)
	p.ended++
	p.pods = max(p.pods, p.ended) // pods can arrive after the drain was planned
	turn := fmt.Sprintf("[%d/%d] ", p.ended, p.pods)
	switch {
	case d.Report != nil && d.Report.Mode == api.ModeCold:
		p.Line("%s%s is on %s: %s of files moved in %s.", turn, d.Pod, d.To, units.Size(d.Report.BytesSent), ui.Duration(d.Report.TotalMS))
	case d.Outcome == api.DrainMoved && d.Report != nil:
		p.Line("%s%s", turn, ui.Summary(*d.Report))
	case d.Outcome == api.DrainWouldMove:
		p.Line("%s%s would go to %s", turn, d.Pod, d.To)
	default:
		p.Line("%s%s stays on %s: %s", turn, d.Pod, d.From, d.Reason)
		for _, n := range d.Nodes {
			p.Line("  %s: %s", n.Node, n.Why)
		}
		var refusals strings.Builder
		ui.WriteRefusals(&refusals, d.Refusals)
		for line := range strings.Lines(refusals.String()) {
			p.Line("%s", strings.TrimRight(line, "\n"))
		}
		if d.Cure != "" {
			for line := range strings.SplitSeq(d.Cure, "\n") {
				p.Line("  %s", line)
			}
		}
	}
	p.Warnings(d.Warnings)
	p.show()
}

func (p *drainProgress) forget(pod string) {
	delete(p.steps, pod)
	for i, name := range p.moving {
		if name == pod {
			p.moving = append(p.moving[:i], p.moving[i+1:]...)
			return
		}
	}
}

// show updates the status line.
func (p *drainProgress) show() {
	var now []string
	for _, pod := range p.moving {
		now = append(now, p.steps[pod])
	}
	p.Overwrite(strings.Join(now, " | "))
}

// silentDrain is a DrainProgress that shows nothing.
type silentDrain struct{ ui.Silent }

// Planned shows nothing.
func (silentDrain) Planned([]string) {}

// Event shows nothing.
func (silentDrain) Event(string, api.Event) {}

// Ended shows nothing.
func (silentDrain) Ended(api.DrainedPod) {}
