package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/cmd/internal/ui"
	"github.com/drover-mesh/drover/internal/units"
)

func (c *cli) siteCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "site", Short: "Evacuate a site, and open it again"}
	cmd.AddCommand(c.siteDrain(), c.siteUndrain())
	return cmd
}

func (c *cli) siteDrain() *cobra.Command {
	var o api.DrainOptions
	cmd := c.withSiteDrain(&o, (*api.Client).DrainSite, &cobra.Command{
		Use:   "drain SITE",
		Short: "Cordon a site and move all its pods and volumes to other sites",
		Long: `Cordons every node of a site, prints a plan with a forecast, and moves the site's pods and volumes away. Small pods
go first, as many at once as the links allow. Pods that require each other move as a group.

With --deadline, the plan marks what will be late, and tries that last. The deadline and Ctrl-C roll back the running
moves. The site stays cordoned until drover site undrain.

Exit codes: 0 the site is empty; 5 cancelled or past the deadline; 6 something could not move, or a dry run
forecasts a missed deadline.`,
		Example: "  drover site drain ams --dry-run --deadline 2m\n  drover site drain ams\n  drover site drain ams --to fra --deadline 2m -o json",
	})
	cmd.Flags().StringVar(&o.To, "to", "", "`name` of the target site or node (default: any)")
	return cmd
}

func (c *cli) siteUndrain() *cobra.Command {
	var o api.DrainOptions
	cmd := c.withSiteDrain(&o, (*api.Client).UndrainSite, &cobra.Command{
		Use:   "undrain SITE",
		Short: "Uncordon a drained site, and optionally move its pods back",
		Long: `Uncordons every node of a site. --return also moves each drained pod back to its node, unless someone has moved it
explicitly since. Volumes without a pod stay where they are.`,
		Example: "  drover site undrain ams\n  drover site undrain ams --return",
	})
	cmd.Flags().BoolVar(&o.Return, "return", false, "move the drained pods back")
	return cmd
}

// withSiteDrain adds what site drain and site undrain have in common.
func (c *cli) withSiteDrain(o *api.DrainOptions, call drainCall, cmd *cobra.Command) *cobra.Command {
	deadline := cmd.Flags().Duration("deadline", 0, "roll back what has not moved after this `duration`")
	cmd.Flags().IntVar(&o.Parallel, "parallel", 0, "highest `number` of pods to move at once (default: as the links allow)")
	cmd.Flags().BoolVar(&o.DryRun, "dry-run", false, "only show the plan and check each move")
	cmd.Args = argCount(1, 1)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		o.TimeoutMS = cmp.Or(deadline.Milliseconds(), int64(cmp.Compare(*deadline, 0))) // 0 would mean no deadline
		return c.drainSite(cmd.Context(), args[0], *o, call)
	}
	return cmd
}

// siteReport is the structured output of a site's drain or undrain.
type siteReport struct {
	Site     string            `json:"site"`
	Cordoned bool              `json:"cordoned"`
	Plan     map[string]any    `json:"plan"`
	TotalMS  float64           `json:"total_ms"`
	Pods     []api.DrainedPod  `json:"pods"`
	Stopped  string            `json:"stopped"`
	Closing  []api.ClosingPod  `json:"closing,omitempty"`
	Anchored []api.AnchoredPod `json:"anchored,omitempty"`
}

func (c *cli) drainSite(ctx context.Context, site string, o api.DrainOptions, call drainCall) error {
	if err := c.checkOutput(); err != nil {
		return err
	}
	client := c.client()
	defer client.Close()
	progress := &siteProgress{drainProgress: drainProgress{Screen: ui.Screen{Out: c.out, Width: c.width}, steps: map[string]string{}}}
	if c.structured() {
		progress.Out = io.Discard
	}
	var r api.DrainReport
	began := time.Now()
	err := c.interruptible(ctx, operation{
		do: func(ctx context.Context) (err error) {
			defer progress.Clear()
			r, err = call(client, ctx, site, o, progress)
			return err
		},
		undo:     func(ctx context.Context) { c.cancelDrain(ctx, client.CancelSiteDrain, site) },
		exitHint: "running moves will finish; to undo the drain, run drover site undrain " + site + " --return",
	})
	if r.Node == "" {
		return err
	}
	report := siteReport{
		Site: site, Cordoned: r.Cordoned, Plan: ui.Message(progress.plan), TotalMS: api.Milliseconds(time.Since(began)),
		Pods: r.Pods, Stopped: r.Stopped, Closing: r.Closing, Anchored: r.Anchored,
	}
	result := describeAnchored("site", r)
	switch {
	case o.DryRun:
		result += "This was a dry run: nothing was changed.\n"
	case err != nil:
	case r.Cordoned:
		result += fmt.Sprintf("Site %s is drained after %s. To undo it: drover site undrain %[1]s --return\n", site, ui.Duration(report.TotalMS))
	default:
		result += fmt.Sprintf("Site %s is uncordoned.\n", site)
	}
	return cmp.Or(err, c.print(report, func(w io.Writer) error { _, err := io.WriteString(w, result); return err }))
}

// siteProgress prints the plan, and then the same as the drain of a node.
type siteProgress struct {
	drainProgress
	plan *droverv1.DrainForecast
}

// Planned only counts the pods, since the plan lists them.
func (p *siteProgress) Planned(pods []string) { p.pods = len(pods) }

// Forecast prints the plan.
func (p *siteProgress) Forecast(f *droverv1.DrainForecast) {
	p.plan = f
	var rows [][]string
	for _, m := range f.GetMoves() {
		rows = append(rows, plannedRow(m))
	}
	if len(rows) > 0 {
		_ = ui.Table(p.Out, []string{"NAME", "FROM", "TO", "SIZE", "DONE AFTER", "NOTE"}, rows) // printing the result reports a broken output
	}
	for _, l := range f.GetLinks() {
		source := "assumed"
		if l.GetMeasured() {
			source = "measured"
		}
		p.Line("Link %s -> %s: %.1f Mbit/s (%s)", l.GetFrom(), l.GetTo(), l.GetBytesPerSecond()*8/1e6, source)
	}
	if len(f.GetLinks()) > 0 {
		p.Line("Forecast: %s in %s.", units.Size(f.GetBytes()), ui.Duration(f.GetTotalMs()))
	}
	p.Warnings(api.JoinWarnings(f.GetWarnings()))
}

func plannedRow(m *droverv1.DrainMove) []string {
	size := units.Size(m.GetBytes())
	if m.GetTo() == "" {
		return []string{m.GetPod(), m.GetFrom(), "-", size, "-", m.GetReason()}
	}
	var notes []string
	if m.GetLate() {
		notes = append(notes, "misses the deadline")
	}
	if m.GetCold() {
		notes = append(notes, "files only")
	}
	if m.GetGroup() != "" {
		notes = append(notes, "group of "+m.GetGroup())
	}
	return []string{m.GetPod(), m.GetFrom(), m.GetTo(), size, ui.Duration(m.GetEndMs()), strings.Join(notes, ", ")}
}
